package metadata

import (
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// An operator gives up a store that shards wait for. Each of them then goes on with the best there is:
//
//  1. another copy of its set, for which it waits: nothing is lost;
//  2. the rows in its parent, if its split has switched and the parent has not begun to delete them;
//  3. the old state of the disk that the store's node offers;
//  4. an outdated replica that had left the set, if the entry names it as the successor (Heirs);
//  5. nothing: it begins anew.

// CheckStoreAbsent refuses to give up a store that a member has.
func (s *State) CheckStoreAbsent(at uint32) Result {
	n := s.MemberWithStore(s.stores[at-1].ID, "")
	if n == 0 {
		return Result{}
	}
	node := s.slots[n].member.Node
	return refuse(CodeConflict, "node %s is there and has that state: if it drains, end that by drover cluster drain "+
		"--undo %s", node, node)
}

func (s *State) applyGiveUpStore(g *protocol.GiveUpStore, now int64) Result {
	at := s.numbers[g.Store]
	if at == 0 {
		return refuse(CodeConflict, "no shard has state in that store")
	}
	if r := s.CheckStoreAbsent(at); r.Code != "" {
		return r
	}
	if g.Keep != nil {
		s.stores[at-1].count = *g.Keep
	} else {
		s.stores[at-1].count, s.stores[at-1].lost = protocol.StoreCount{Start: s.index}, true
		if s.version >= protocol.VersionOfAbandonedStores {
			s.stores[at-1].abandoned = s.index
		}
	}
	successors := map[TypeShard]protocol.ShardStore{}
	for _, h := range g.Heirs {
		successors[TypeShard{h.Type, h.Copy.Shard}] = h.Copy
	}
	for _, t := range s.types {
		lost := false
		for i, its := range t.store {
			if its == at || t.copies[uint32(i)].Has(g.Store) {
				lost = lost || len(without(t.Replicas(uint32(i)).Set, g.Store)) == 0
				t.giveUp(uint32(i), g, successors[TypeShard{t.name, sharding.ShardID(i)}])
			}
		}
		if lost {
			t.noteLoss(0, now)
		}
	}
	return Result{}
}

// giveUp takes a store out of the set of a shard.
func (t *Type) giveUp(i uint32, g *protocol.GiveUpStore, successor protocol.ShardStore) {
	s := t.cluster
	c := t.Replicas(i)
	c.Set = without(c.Set, g.Store)
	switch {
	case len(c.Set) > 0:
	case t.mayUndoSwitch(i):
		t.undoSwitch(i)
		return
	case g.Keep != nil:
		return
	case successor.Epoch == t.epoch[i] && s.numbers[successor.Store] != 0 &&
		s.MemberWithStore(successor.Store, "") != 0:
		c.Set = []sharding.Incarnation{successor.Store}
	default:
		c.Set, c.Former, c.Life = nil, nil, s.index
	}
	dropStandby(&c, g.Store)
	if t.owner[i] == 0 {
		c.Standby, c.Second = sharding.Incarnation{}, sharding.Incarnation{}
	}
	if t.copies[i] != nil || t.InSplit(i) { // mayUndoSwitch compares lives
		t.setReplicas(i, c)
	}
	if len(c.Set) == 0 {
		t.store[i] = 0
	} else if t.store[i] == s.numbers[g.Store] {
		t.store[i] = s.numbers[c.Set[0]]
	}
	t.touch(i)
}

// After a restore or the loss of a volume, callers may hold the versions (write counters of an entity) and stamps
// (feed positions) of lost writes. Nothing records the highest of those, so new ones start from the time of the loss.
// That time is in the shard map, so an owner knows it no later than its grant.

// maxLossGap is a day in ms, which leaves room for 86 billion versions of each entity.
const maxLossGap = 24 * 60 * 60 * 1000

// noteLoss records that a type may have lost writes. It takes the entry's time, because s.now stands still after a
// clock has been ahead.
//
// If the previous loss or after is ahead of now, versions have been counted up from there for an unknown time, so this
// leaves a gap. The gap is no larger than the lead: slight skew must not date a loss later than a future restore of an
// older backup.
func (t *Type) noteLoss(after uint64, now int64) {
	if t.cluster.version < protocol.VersionOfStateLoss {
		return
	}
	at := uint64(max(now, 0))
	if latest := max(t.lostAt, after); latest >= at {
		at = latest + min(max(latest-at, 1), maxLossGap)
	}
	t.lostAt, t.changed = at, t.cluster.index
	t.cluster.mapChanged()
}

// resyncFeeds raises the stamps of a restored type's feeds. They may have been defined long before the restore.
func (t *Type) resyncFeeds(now int64) {
	for _, p := range t.projections.All {
		if t.cluster.version >= protocol.VersionOfStateLoss && p.IsFeed() && !p.Removed() {
			t.cluster.applySetProjection(&protocol.SetProjection{Type: t.name, Key: p.Key, Resync: true}, now)
		}
	}
}
