package coordinator

import "github.com/droverhq/drover/sharding/protocol"

// A hold begins with a restore, before any restored shard is served. It is part of the shard map, so a node knows of
// it before it owns a shard, also after a restart.

// ReleaseHold ends the hold, if there is one.
type ReleaseHold struct{}

func (ReleaseHold) request() {}

// Held reports whether the cluster holds its effects, alarms, feeds and scheduled backups.
func (s *State) Held() bool { return s.held }

func (s *State) setHeld(held bool) {
	if s.held != held {
		s.held = held
		s.mapChanged()
	}
}

func (s *State) releaseHold() (*protocol.Entry, Result) {
	if !s.held {
		return nil, Result{}
	}
	return &protocol.Entry{Kind: protocol.KindReleaseHold, ReleaseHold: &protocol.ReleaseHold{}}, Result{}
}

func (s *State) applyReleaseHold() Result {
	if s.restoring.UnderWay() {
		return refuse(CodeConflict, "the restore of backup %s is not finished: finish it first", s.restoring.Backup)
	}
	s.setHeld(false)
	return Result{}
}
