package coordinator

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A shard whose entities keep their state on a node's disk lives where that state is. Each such disk is a store with an
// ID of its own, which its node names when it registers. The log knows the store of each shard:
//
//   - The first owner of a shard brings its store. From then on the shard's state is there (grant).
//   - Only a store of its set gets the shard, whoever asks for it: a strategy, an operator, or a plan that comes late
//     (mayHold). copies.go says how a store enters the set.
//   - Whoever has such a store gets a shard without an owner at once, in the entry that brings the two together
//     (reunite).

// store is a disk that has the state of shards.
type store struct {
	id   sharding.Incarnation
	node sharding.NodeID // that registered it last
	// count is what the store has to come back with, at the least: see counts.go.
	count protocol.StoreCount
	lost  bool // given up: only an empty one may come, until it has begun
	// history has the last count of each recent start, oldest first: see diverged.go.
	history []protocol.ConfirmedCount
	labels  *storeLabels // nil if they are not known: see rules_absent.go
}

// keepsState says that entities of the type keep state in stores of nodes.
func (t *typeState) keepsState() bool { return t.store != nil }

// storeOf gives the number of a shard's store; 0: it has none yet, or needs none.
func (t *typeState) storeOf(i uint32) uint32 {
	if t.store == nil {
		return 0
	}
	return t.store[i]
}

// storeNumber gives the number of a store, a new one where it has none.
func (s *State) storeNumber(id sharding.Incarnation, node sharding.NodeID) uint32 {
	if id.IsZero() {
		return 0
	}
	if n := s.numbers[id]; n != 0 {
		return n
	}
	s.stores = append(s.stores, store{id: id, node: node})
	s.numbers[id] = uint32(len(s.stores))
	return s.numbers[id]
}

// mayHold says that a member may own a shard as far as its state is concerned.
func (s *State) mayHold(t *typeState, i uint32, owner uint32) bool {
	reg := s.slots[owner].reg
	if !t.keepsState() || s.off.Stores {
		return true
	}
	if reg == nil || reg.info.Store.IsZero() {
		return false
	}
	at := t.store[i]
	return at == 0 || s.stores[at-1].id == reg.info.Store || t.copies[i].Has(reg.info.Store)
}

// parts says that a member drains, and that its state cannot be copied elsewhere first.
func (s *State) parts(n uint32) bool {
	reg := s.slots[n].reg
	return reg != nil && reg.draining && (reg.ends || !s.hasCopies())
}

// holders gives the members that may own shards of the type, by their stores. One that an operator drains is among
// them: it has to own a shard to copy it. Callers must not change the result.
func (s *State) holders(t *typeState) map[sharding.Incarnation]uint32 {
	cache := s.memberIndex().holders
	if cache[t] == nil {
		cache[t] = make(map[sharding.Incarnation]uint32, len(s.members()))
		for _, n := range s.members() {
			if s.newest(s.slots[n].member.Node) == n && s.slots[n].reg.hosts(t.name) && !s.parts(n) {
				cache[t][s.storeAt(n)] = n
			}
		}
	}
	return cache[t]
}

// reunite gives shards without an owner to the members that have their stores. It follows each entry that may have
// brought the two together.
func (s *State) reunite(kind protocol.Kind) {
	all := kind == protocol.KindRegister || kind == protocol.KindSetDrain || kind == protocol.KindActivateVersion
	touched := s.touched
	for _, t := range s.types {
		if !t.keepsState() || !all && len(touched) == 0 {
			continue
		}
		if all && len(s.indexOf(t).waiting) > 0 {
			waiting := t.index.waiting
			sets := []map[uint32]struct{}{waiting[sharding.Incarnation{}]}
			for _, n := range s.members() {
				sets = append(sets, waiting[s.storeAt(n)])
			}
			for _, i := range union(sets...) {
				s.giveBack(t, i)
			}
		}
		for _, ts := range touched {
			if ts.Type == t.name {
				s.giveBack(t, uint32(ts.Shard))
			}
		}
	}
}

// giveBack gives a waiting shard to its successor, if it has one.
func (s *State) giveBack(t *typeState, i uint32) {
	if t.store[i] == 0 || t.state[i] != protocol.Unassigned {
		return
	}
	last, c := s.stores[t.store[i]-1], s.copiesOf(t, i)
	n := s.successor(t, last.id, c.Set)
	if n != 0 && s.storeAt(n) == last.id {
		s.grant(t, i, n)
		s.decide(t, i, protocol.Decision{Cause: protocol.CauseStore}, scheduler.ReasonRestart)
		return
	}
	if s.off.Inherit && !c.Joiner().IsZero() {
		c.Set = append(slices.Clone(c.Set), c.Joiner())
		s.setCopies(t, i, c)
		n = s.successor(t, last.id, c.Set)
	}
	switch {
	case n != 0:
		s.grant(t, i, n)
		s.decide(t, i, protocol.Decision{Cause: protocol.CauseStandby},
			"its standby has taken over from node "+string(last.node))
	case c.Fresh: // there is no state to wait for
		s.setCopies(t, i, protocol.Copies{Task: c.Task, Life: s.index})
		t.store[i] = 0
		s.touch(t, i)
	}
}

// takePersistence has a type keep its state as a region says. It refuses where that does not fit what is there.
func (s *State) takePersistence(t *typeState, g *protocol.RegionInfo, from sharding.Member) (why string) {
	if why := s.misfits(t, g, from); why != "" || !g.Hosts {
		return why
	}
	t.externalState = g.ExternalState
	if t.database.IsZero() || g.Persistence != t.persistence {
		t.database = g.Database
	}
	if g.Persistence == t.persistence {
		return ""
	}
	t.persistence, t.store, t.nodes = g.Persistence, nil, nil
	dropped := s.Dropped(t.name).Index
	if dropped != 0 {
		for _, i := range t.copied() {
			t.index.invalidate(i)
		}
		clear(t.copies) // of shards that were given up
	}
	if g.Persistence != protocol.PersistEmbedded {
		return ""
	}
	t.store = make([]uint32, t.numShards)
	for i, o := range t.owner {
		if reg := s.slots[o].reg; reg != nil {
			t.store[i] = s.storeNumber(reg.info.Store, s.slots[o].member.Node)
		}
		if t.store[i] != 0 && dropped != 0 { // as in inherit
			c := s.copiesOf(t, uint32(i))
			c.Life = dropped
			s.setCopies(t, uint32(i), c)
			s.touch(t, uint32(i))
		}
	}
	return ""
}

// inOtherDatabase reports whether a region would host the type in another database than the one it is bound to.
func (t *typeState) inOtherDatabase(g *protocol.RegionInfo) bool {
	return g.Hosts && !g.Database.IsZero() && !t.database.IsZero() && g.Database != t.database
}

// withoutWrongDatabase drops all PostgreSQL regions of a node if one of them has the wrong database. The node is
// refused, and must not bind a new type to that database.
func (s *State) withoutWrongDatabase(regions []protocol.RegionInfo) []protocol.RegionInfo {
	wrong := slices.ContainsFunc(regions, func(g protocol.RegionInfo) bool {
		t := s.typeAt(g.Type)
		return t != nil && t.inOtherDatabase(&g)
	})
	if !wrong {
		return regions
	}
	return slices.DeleteFunc(slices.Clone(regions), func(g protocol.RegionInfo) bool { return !g.Database.IsZero() })
}

// misfits says why a region can not keep the type's state as it wants to.
func (s *State) misfits(t *typeState, g *protocol.RegionInfo, from sharding.Member) string {
	if t.inOtherDatabase(g) {
		return fmt.Sprintf("the cluster keeps the state of %s in the database with ID %s, and this node's "+
			"postgres.url leads to the one with ID %s: correct postgres.url; if the database was replaced on "+
			"purpose, stop all nodes and run drover cluster adopt --database-id %[2]s", t.name, t.database, g.Database)
	}
	if !g.Hosts || g.Persistence == t.persistence && g.ExternalState == t.externalState {
		return ""
	}
	if slices.ContainsFunc(t.store, func(at uint32) bool { return at != 0 }) {
		return fmt.Sprintf("entities of %s have kept state with persistence = %q, and this node's file says %q: "+
			"set it back, or give the type another name", t.name, t.persistence, orMemory(g.Persistence))
	}
	for _, n := range s.members() {
		who := s.slots[n].member
		if other := s.slots[n].reg.region(t.name); who.Node != from.Node && other != nil && other.Hosts {
			if g.ExternalState != t.externalState {
				return fmt.Sprintf(`type %s has entity = "proxy" on only one of this node and node %s: set the same `+
					"on all nodes, or give the new type another name", t.name, who.Node)
			}
			return fmt.Sprintf("type %s has persistence = %q on node %s, and %q in this node's file: set the same on "+
				"all nodes", t.name, orMemory(t.persistence), who.Node, orMemory(g.Persistence))
		}
	}
	return ""
}

// survivesMove reports whether the next owner of a shard finds its state.
func (t *typeState) survivesMove() bool { return t.persistence != "" || t.externalState }

func orMemory(persistence string) string {
	if persistence == "" {
		return "memory"
	}
	return persistence
}

// badStore says why a node may not bring the store that it names, with the count that it tells; nil: it may.
func (s *State) badStore(m sharding.Member, info *protocol.NodeInfo, c *protocol.StoreCount) *protocol.Refusal {
	if info.Store.IsZero() {
		return nil
	}
	if n := s.bringer(info.Store, m.Node); n != 0 {
		return &protocol.Refusal{Code: "store", Detail: fmt.Sprintf("the store of node %s is that of node "+
			"%s, so data_dir was copied: give node %s a data_dir of its own", m.Node, s.slots[n].member.Node, m.Node)}
	}
	if _, reg := s.registered(m); reg != nil && reg.info.Store == info.Store {
		return nil // it is judged already, and this may be an earlier word that comes late
	}
	if n := s.numbers[info.Store]; n != 0 {
		return s.oldStore(m, n, c)
	}
	if c != nil && c.Records > 0 {
		return &protocol.Refusal{Code: "store", Detail: fmt.Sprintf("node %s has state in data_dir/store of "+
			"which this cluster knows nothing, so it is that of another cluster: bring the node's own disk, or "+
			"move the directory data_dir/store elsewhere, and start the node again; if the voters have lost their "+
			"log or have returned from old disks, keep that directory: it may have the only copy of some writes, "+
			"which drover cluster salvage recovers", m.Node)}
	}
	return nil
}

// bringer gives a member that has a store, of another node than one; 0: there is none.
func (s *State) bringer(id sharding.Incarnation, but sharding.NodeID) uint32 {
	for _, n := range s.memberIndex().byStore[id] {
		if s.slots[n].member.Node != but {
			return n
		}
	}
	return 0
}

// keepsElsewhere says why a region may not host its type, as far as state is concerned.
func (s *State) keepsElsewhere(from sharding.Member, g *protocol.RegionInfo) string {
	if g.Persistence != "" && g.Hosts && s.version < protocol.VersionOfStores {
		return fmt.Sprintf("type %s keeps state (persistence = %q), which version %d of the cluster brings, and "+
			"version %d is active: run drover cluster upgrade --activate, and start the node again", g.Type,
			g.Persistence,
			protocol.VersionOfStores, s.version)
	}
	t := s.typeAt(g.Type)
	if t == nil {
		return ""
	}
	return s.misfits(t, g, from)
}
