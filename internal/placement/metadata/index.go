package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The indexes let the leader visit the shards of one member or store, instead of all shards. They are derived from
// the replicated state, and are not in snapshots. A change marks its shard as stale, and the next read catches up.

// shardIndex is the index of one type.
type shardIndex struct {
	shards  []indexed                      // by shard
	stale   []uint32                       // the shards that have changed since they were indexed
	bySlot  multimap[uint32]               // owner and target
	sorted  map[uint32][]uint32            // the sets of bySlot that have been read since they changed, in order
	byStore multimap[sharding.Incarnation] // every store that Copies names
	waiting multimap[sharding.Incarnation] // shards without an owner, by the stores that could end the wait
}

// indexed is a shard as of its last indexing. It repeats what a scan of all shards needs of its Copies.
type indexed struct {
	copies        *protocol.Copies
	owner, target uint32
	awaits        uint32                       // the number of its last store, while it has no owner
	standbys      [protocol.MaxStandbys]uint32 // numbers of stores; 0: none
	inSync        [protocol.MaxStandbys]bool   // whether each standby is in the set
	hasFormer     bool                         // Copies.Former is not empty
	hasPreferred  bool                         // Copies.Preferred is set
	settled       bool                         // see Type.Settled
	stale         bool                         // it is in shardIndex.stale
}

// multimap holds a set of shards for each key.
type multimap[K comparable] map[K]map[uint32]struct{}

// replace moves a shard from some keys to others.
func (m multimap[K]) replace(i uint32, from, to []K) {
	for _, k := range from {
		if !slices.Contains(to, k) {
			delete(m[k], i)
			if len(m[k]) == 0 {
				delete(m, k)
			}
		}
	}
	for _, k := range to {
		if !slices.Contains(from, k) {
			if m[k] == nil {
				m[k] = map[uint32]struct{}{}
			}
			m[k][i] = struct{}{}
		}
	}
}

func newShardIndex(shards uint32) shardIndex {
	return shardIndex{
		shards: make([]indexed, shards), bySlot: multimap[uint32]{}, sorted: map[uint32][]uint32{},
		byStore: multimap[sharding.Incarnation]{}, waiting: multimap[sharding.Incarnation]{},
	}
}

func (x *shardIndex) invalidate(i uint32) {
	if !x.shards[i].stale {
		x.shards[i].stale, x.stale = true, append(x.stale, i)
	}
}

// currentIndex returns the up-to-date index of a type.
func (t *Type) currentIndex() *shardIndex {
	x := &t.index
	var slots [2][2]uint32
	var stores [2][12]sharding.Incarnation
	for _, i := range x.stale {
		was, now := &x.shards[i], t.indexEntry(i)
		x.bySlot.replace(i, was.slots(slots[0][:0]), now.slots(slots[1][:0]))
		for _, n := range [...]uint32{was.owner, was.target, now.owner, now.target} {
			delete(x.sorted, n)
		}
		x.byStore.replace(i, was.stores(stores[0][:0]), now.stores(stores[1][:0]))
		x.waiting.replace(i, t.cluster.awaitedStores(was, stores[0][:0]), t.cluster.awaitedStores(&now, stores[1][:0]))
		*was = now
	}
	x.stale = nil
	return x
}

func (t *Type) indexEntry(i uint32) indexed {
	e := indexed{copies: t.copies[i], owner: t.owner[i], target: t.target[i], settled: t.isSettled(i)}
	if t.state[i] == protocol.Unassigned {
		e.awaits = t.StoreOf(i)
	}
	if c := e.copies; c != nil {
		e.hasFormer, e.hasPreferred = len(c.Former) > 0, !c.Preferred.IsZero()
		for k, store := range c.Standbys() {
			e.standbys[k], e.inSync[k] = t.cluster.numbers[store], c.Has(store)
		}
	}
	return e
}

func (e *indexed) slots(buf []uint32) []uint32 {
	return slices.DeleteFunc(append(buf, e.owner, e.target), func(n uint32) bool { return n == 0 })
}

func (e *indexed) stores(buf []sharding.Incarnation) []sharding.Incarnation {
	if c := e.copies; c != nil {
		buf = append(append(append(buf, c.Set...), c.Former...), c.Standby, c.Second, c.Target)
	}
	return slices.DeleteFunc(buf, sharding.Incarnation.IsZero)
}

// awaitedStores returns the stores that a waiting shard could go to. The zero store stands for a shard that need not
// wait.
func (s *State) awaitedStores(e *indexed, buf []sharding.Incarnation) []sharding.Incarnation {
	if e.awaits == 0 {
		return nil
	}
	buf = append(e.stores(buf), s.stores[e.awaits-1].ID)
	if e.copies != nil && e.copies.Fresh {
		buf = append(buf, sharding.Incarnation{})
	}
	return buf
}

// union returns the shards of several sets in ascending order.
func union(sets ...map[uint32]struct{}) (shards []uint32) {
	for _, set := range sets {
		for i := range set { // unordered: sorted below
			shards = append(shards, i)
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// memberIndex holds what is derived from the registrations. setRegistration discards or updates it.
type memberIndex struct {
	byStore  map[sharding.Incarnation][]uint32         // slots, in the order of members
	holders  map[*Type]map[sharding.Incarnation]uint32 // see Type.Holders
	standbys map[*Type]int                             // the most that any host asks for
}

func (s *State) setRegistration(n uint32, reg *Registration) {
	if old := s.slots[n].reg; old.isWorker() {
		s.Type(old.regions[0].Type).setWorker(n, reg)
		return
	}
	defer s.invalidateNodes(s.slots[n].member.Node)
	if reg == nil && s.slots[n].reg != nil {
		s.unregister(n)
		return
	}
	if (reg == nil) != (s.slots[n].reg == nil) {
		s.order = nil
	}
	s.slots[n].reg, s.derived = reg, nil
}

// unregister keeps what it can of the indexes, because the loss of a zone removes hundreds of members in a row.
func (s *State) unregister(n uint32) {
	store, node := s.StoreAt(n), s.slots[n].member.Node
	s.order = slices.DeleteFunc(slices.Clone(s.Slots()), func(other uint32) bool { return other == n })
	s.slots[n].reg = nil
	x := s.derived
	if x == nil || s.Newest(node) != 0 || len(x.byStore[store]) != 1 {
		s.derived = nil
		return
	}
	delete(x.byStore, store)
	for _, holders := range x.holders { // unordered: each is changed alone
		delete(holders, store)
	}
	clear(x.standbys)
}

func (s *State) memberIndex() *memberIndex {
	if s.derived == nil {
		s.derived = &memberIndex{
			byStore:  make(map[sharding.Incarnation][]uint32, len(s.Slots())),
			holders:  map[*Type]map[sharding.Incarnation]uint32{},
			standbys: map[*Type]int{},
		}
		for _, n := range s.Slots() {
			s.derived.byStore[s.StoreAt(n)] = append(s.derived.byStore[s.StoreAt(n)], n)
		}
	}
	return s.derived
}
