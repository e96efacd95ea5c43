package session

import (
	"bytes"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A worker type has no region on any node. The session follows its map for clients that look for owners, and for
// workers that wait for a change.

// WorkersChanged names the workers that an update of the map concerns. One that is in both lists has changed.
type WorkersChanged struct {
	Revision      uint64
	Changed, Gone []sharding.Incarnation
}

func (WorkersChanged) command() {}

func (t *typeMap) applyWorkers(d protocol.TypeDelta, out *WorkersChanged) {
	if d.Workers.All || t.workers == nil {
		out.Gone = append(out.Gone, t.workerIDs()...)
		t.workers = map[sharding.Incarnation]protocol.WorkerRecord{}
	}
	for _, id := range d.Workers.Gone {
		delete(t.workers, id)
	}
	out.Gone = append(out.Gone, d.Workers.Gone...)
	for _, w := range d.Workers.Changed {
		t.workers[w.Member.Incarnation], out.Changed = w, append(out.Changed, w.Member.Incarnation)
	}
	t.named = d.Workers.Named
	wake := func(workers ...sharding.Member) {
		for _, who := range workers {
			if _, registered := t.workers[who.Incarnation]; registered {
				out.Changed = append(out.Changed, who.Incarnation)
			}
		}
	}
	for _, r := range d.Shards {
		if uint32(r.Shard) >= d.NumShards {
			continue
		}
		old := t.records.at(uint32(r.Shard))
		if r.State != protocol.Homed || old.Epoch != r.Epoch {
			wake(old.Owner, r.Owner)
		}
		if old.Target != r.Target || old.Epoch != r.Epoch { // a preparation is known by the epoch
			wake(old.Target, r.Target)
		}
		t.records.set(uint32(r.Shard), r)
	}
}

func (t *typeMap) workerIDs() []sharding.Incarnation {
	return slices.SortedFunc(maps.Keys(t.workers), func(a, b sharding.Incarnation) int {
		return bytes.Compare(a[:], b[:])
	})
}

func (s *Session) allWorkers() (all []sharding.Incarnation) {
	for _, name := range s.Types() {
		all = append(all, s.types[name].workerIDs()...)
	}
	return all
}

// Workers returns the workers of a type, in order, and whether the map has it as a worker type.
func (s *Session) Workers(name sharding.TypeName) ([]protocol.WorkerRecord, bool) {
	if !s.IsWorkerType(name) {
		return nil, false
	}
	byMember := func(a, b protocol.WorkerRecord) int { return protocol.CompareMembers(a.Member, b.Member) }
	return slices.SortedFunc(maps.Values(s.types[name].workers), byMember), true
}

// IsWorkerType reports whether the map has a type as a worker type.
func (s *Session) IsWorkerType(name sharding.TypeName) bool {
	return s.types[name] != nil && s.types[name].workers != nil
}

// IsNamed reports whether the map has a type whose shards have names.
func (s *Session) IsNamed(name sharding.TypeName) bool {
	return s.types[name] != nil && s.types[name].named
}

// TypeRevision returns the revision of the last update that changed a type, or 0.
func (s *Session) TypeRevision(name sharding.TypeName) uint64 {
	if t := s.types[name]; t != nil {
		return t.changed
	}
	return 0
}
