package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The log knows which backup is being restored, and how far that has come. So a restore can be repeated through any
// node, and two backups never mix. internal/storage/backup has the steps between the stages.

func (s *State) applyRestore(r *protocol.Restore, now int64) Result {
	was := s.restoring
	if !was.Same(*r) {
		if was.UnderWay() {
			return refuse(CodeConflict, "another restore, of backup %s, is not finished", was.Backup)
		}
		splits := func(t *Type) bool { return t.IsDoubling() && r.Covers(t.name) }
		if i := slices.IndexFunc(s.types, splits); i >= 0 {
			return refuse(CodeConflict, "type %s is being resharded: let drover cluster reshard %[1]s finish first",
				s.types[i].name)
		}
		was = protocol.Restore{}
	}
	switch {
	case r.Stage == protocol.RestoreAbandoned && s.version >= protocol.VersionOfPartialRestores &&
		was.Stage <= protocol.RestoreFilling: // the backup is still being loaded
		if was.UnderWay() { // otherwise the entry is a repeat
			s.restoring = protocol.Restore{}
		}
		return Result{}
	case r.Stage <= was.Stage:
		s.setHeld(s.held || r.Hold && was.UnderWay())
		return Result{}
	case r.Stage != was.Stage+1 || r.Stage > protocol.RestoreDone:
		return refuse(CodeConflict, "the restore of backup %s is %s, and skips no stage", r.Backup, was.Stage)
	}
	s.restoring = *r
	s.restoring.Hold = false
	s.setHeld(s.held || r.Hold)
	if r.Stage == protocol.RestoreDone {
		s.noteRestore()
	}
	if r.Stage == protocol.RestoreOpening { // it is loaded, and about to be served
		for _, t := range s.types {
			if (t.persistence != "" || t.Named()) && r.Covers(t.name) { // by its time, a new leader pauses workers
				t.noteLoss(r.After, now)
				t.resyncFeeds(now)
			}
		}
		s.raiseEpochs(r)
	}
	return Result{}
}

// raiseEpochs has all further grants lie above r.Above. It fences the restored shards that are owned under no higher
// epoch, so that they are granted anew. Shards of other types keep their owners.
func (s *State) raiseEpochs(r *protocol.Restore) {
	s.baseEpoch = max(s.baseEpoch, r.Above)
	for _, t := range s.types {
		if t.persistence == "" || !r.Covers(t.name) {
			continue
		}
		fence := protocol.FenceShards{Type: t.name, Cause: protocol.CauseOperator}
		for i, epoch := range t.epoch {
			if epoch <= r.Above {
				fence.Shards = append(fence.Shards, protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: epoch})
			}
		}
		t.applyFence(&fence) // it passes over those without an owner
	}
}

// A hold begins with a restore, before any restored shard is served. It is part of the shard map, so a node knows of
// it before it owns a shard, also after a restart.

func (s *State) setHeld(held bool) {
	if s.held != held {
		s.held = held
		s.mapChanged()
	}
}

func (s *State) applyReleaseHold() Result {
	if s.restoring.UnderWay() {
		return refuse(CodeConflict, "the restore of backup %s is not finished: finish it first", s.restoring.Backup)
	}
	s.setHeld(false)
	return Result{}
}
