package metadata

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func (s *State) applyUpdateWorkers(u *protocol.UpdateWorkers) Result {
	for k := range u.Types {
		c := &u.Types[k]
		t := s.Type(c.Type)
		if t == nil || t.workers == nil {
			continue
		}
		if c.Resize {
			t.resize()
		}
		t.addWorkers(c.Joined)
		t.changeWorkers(c)
		t.changeWorkerShards(c)
		if t.changed == s.index {
			s.mapChanged()
		}
	}
	return Result{}
}

func (t *Type) addWorkers(joined []protocol.JoinedWorker) {
	if len(joined) == 0 {
		return
	}
	s := t.cluster
	used := s.usedSlots()
	for _, w := range joined {
		n, known := s.lookup[w.Member]
		if s.slots[n].reg != nil {
			continue
		}
		if !known {
			n = s.takeSlot(used, w.Member)
		}
		used = append(used, false)
		used[n] = true
		t.setWorker(n, &Registration{
			index: s.index, changed: s.index, Info: w.Info, workerLease: t.workers.Settings.Lease,
			regions: []protocol.RegionInfo{{Type: t.name, Hosts: true}},
		})
	}
}

// Worker returns the slot and the registration of one of the type's workers, or 0 and nil.
func (t *Type) Worker(who sharding.Member) (uint32, *Registration) {
	n, reg := t.cluster.Registered(who)
	if !reg.isWorker() || !reg.Hosts(t.name) {
		return 0, nil
	}
	return n, reg
}

func (t *Type) changeWorkers(c *protocol.WorkerChanges) {
	change := func(who sharding.Member, edit func(*Registration)) {
		if n, reg := t.Worker(who); reg != nil {
			next := *reg
			next.changed = t.cluster.index
			edit(&next)
			t.setWorker(n, &next)
		}
	}
	remove := func(workers []sharding.Member, cause protocol.Cause) {
		for _, who := range workers {
			if n, reg := t.Worker(who); reg != nil {
				t.unassignOwned(n, cause)
				t.setWorker(n, nil)
			}
		}
	}
	for _, who := range c.Ending {
		change(who, func(r *Registration) { r.Draining, r.Ends = true, true })
	}
	for _, h := range c.Health {
		change(h.Member, func(r *Registration) { r.Conditions = append(protocol.Conditions(nil), h.Conditions...) })
	}
	for _, se := range c.Quarantined { // no target inherits those
		if i := uint32(se.Shard); t.Owns(i, se.Epoch) && t.Prepares(t.target[i]) {
			t.target[i] = 0
			t.touch(i)
		}
	}
	// A worker acknowledges its last handoffs by being gone, so those come first.
	for _, who := range c.Gone {
		n, _ := t.Worker(who)
		for _, i := range union(t.currentIndex().bySlot[n]) {
			if t.owner[i] == n && t.state[i] == protocol.Moving {
				t.handOver(i)
			}
		}
	}
	remove(c.Gone, protocol.CauseStopped)
	losses := t.lossesWith(c.Expired, c.Replaced)
	remove(c.Expired, protocol.CauseLapsed)
	if len(c.Joined)+len(c.Expired) > 0 {
		t.recordLosses(losses)
	}
}

func (t *Type) changeWorkerShards(c *protocol.WorkerChanges) {
	for _, se := range c.Started {
		if i := uint32(se.Shard); t.Owns(i, se.Epoch) && t.Starting(i) {
			delete(t.starting, i)
			t.touch(i)
		}
	}
	t.endPreparations(c)
	for _, se := range c.Stopped {
		i := uint32(se.Shard)
		if t.Owns(i, se.Epoch) {
			t.handOver(i)
		}
	}
	for _, se := range c.Failed {
		if i := uint32(se.Shard); t.Owns(i, se.Epoch) {
			t.unassign(i, protocol.CauseFailed)
		}
	}
	for _, se := range c.Quarantined {
		if i := uint32(se.Shard); i < t.numShards && t.state[i] == protocol.Unassigned && t.epoch[i] == se.Epoch {
			t.recordDecision(i, protocol.Decision{Cause: protocol.CauseLapsed}, ReasonQuarantined)
		}
	}
	t.applyFence(&protocol.FenceShards{Shards: c.TimedOut, Cause: protocol.CauseTimeout})
	t.applyRelease(&protocol.ReleaseShards{Shards: c.Lapsed, Cause: protocol.CauseTimeout})
}

// checkResize is CheckReshard for a worker type, whose shards have no state, so that any number will do.
func (t *Type) checkResize(shards uint32, all uint64) Result {
	switch {
	case t.Named():
		return refuse(CodeRefused, "type %s has a shard for each name: to change the most names, set shards in "+
			"node.toml", t.name)
	case shards == 0 || shards > sharding.MaxShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: want 1 to %d", t.name, shards, sharding.MaxShards)
	case all > sharding.MaxAllShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: all types together would have %d, and the limit "+
			"is %d", t.name, shards, all, sharding.MaxAllShards)
	}
	return Result{}
}

// beginResize sets the goal. The present number of shards cancels an earlier one.
func (t *Type) beginResize(shards uint32) Result {
	next := *t.workers
	next.Goal = shards
	if shards == t.numShards {
		next.Goal = 0
	}
	t.workers, t.nodes = &next, nil
	return Result{Members: true}
}

// AnyOwned reports whether some shard has an owner.
func (t *Type) AnyOwned() bool { return len(t.currentIndex().bySlot) > 0 }

func (t *Type) resize() {
	if t.workers.Goal == 0 || t.AnyOwned() {
		return
	}
	next, blank := *t.workers, newType(t.name, t.workers.Goal, t.created)
	next.Goal, next.BaseEpoch = 0, max(next.BaseEpoch, slices.Max(t.epoch)) // a key may be in any shard now
	counts := slices.DeleteFunc(slices.Clone(next.Counts), func(n uint32) bool { return n == t.numShards })
	next.Counts = append(counts[max(len(counts)+1-maxCounts, 0):], t.numShards)
	maps.DeleteFunc(t.pins, func(i uint32, _ sharding.NodeID) bool { return i >= blank.numShards })

	blank.cluster, blank.workers, blank.workerIndex = t.cluster, &next, t.workerIndex
	blank.changed, blank.recentFrom, blank.pins = t.cluster.index, t.cluster.index, t.pins
	blank.rules, blank.parsed, blank.usage, blank.backups = t.rules, t.parsed, t.usage, t.backups
	blank.strategy, blank.pass, blank.lostAt = t.strategy, t.pass, t.lostAt
	*t = *blank
	t.cluster.tombstonesChanged() // a delta cannot remove shards
}
