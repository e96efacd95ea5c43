package metadata

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard whose entities keep their state on a node's disk lives where that state is. Each such disk is a store with an
// ID of its own, which its node names when it registers. The log knows the store of each shard:
//
//   - The first owner of a shard brings its store. From then on the shard's state is there (grant).
//   - Only a store of its set gets the shard, whoever asks for it: a strategy, an operator, or a plan that comes late
//     (MayHold). replicas.go says how a store enters the set.
//   - Whoever has such a store gets a shard without an owner at once, in the entry that brings the two together
//     (assignWaiting).

// Store is a disk that has the state of shards.
type Store struct {
	ID   sharding.Incarnation // written on the disk; the Go type is that of any random ID
	Node sharding.NodeID      // that registered it last
	// count is what the store has to come back with, at the least: see counts.go.
	count protocol.StoreCount
	lost  bool // given up: only an empty one may come, until it has begun
	// abandoned is the index at which it was last given up, or 0. A disk that began earlier is refused for good.
	abandoned uint64
	// history has the last count of each recent start, oldest first: see counts.go.
	history []protocol.ConfirmedCount
	labels  *storeLabels // nil if they are not known: see rules_stale.go
}

// HasReplicas reports whether entities of the type keep state in stores of nodes.
func (t *Type) HasReplicas() bool { return t.store != nil }

// StoreOf returns the number of a shard's store; 0: it has none yet, or needs none.
func (t *Type) StoreOf(i uint32) uint32 {
	if t.store == nil {
		return 0
	}
	return t.store[i]
}

// storeNumber returns the number of a store, a new one where it has none.
func (s *State) storeNumber(id sharding.Incarnation, node sharding.NodeID) uint32 {
	if id.IsZero() {
		return 0
	}
	if n := s.numbers[id]; n != 0 {
		return n
	}
	s.stores = append(s.stores, Store{ID: id, Node: node})
	s.numbers[id] = uint32(len(s.stores))
	return s.numbers[id]
}

// MayHold reports whether a member may own a shard as far as its state or its name is concerned.
func (t *Type) MayHold(i uint32, owner uint32) bool {
	if t.Named() {
		return t.Wanted(i) && t.Permits(i, owner)
	}
	reg := t.cluster.slots[owner].reg
	if !t.HasReplicas() || t.cluster.off.Stores {
		return true
	}
	if reg == nil || reg.Info.Store.IsZero() {
		return false
	}
	at := t.store[i]
	return at == 0 || t.cluster.stores[at-1].ID == reg.Info.Store || t.copies[i].Has(reg.Info.Store)
}

// Departing reports whether a member drains, and that its state cannot be copied elsewhere first.
func (s *State) Departing(n uint32) bool {
	reg := s.slots[n].reg
	return reg != nil && reg.Draining && (reg.Ends || !s.CanCopyState())
}

// Holders returns the members that may own shards of the type, by their stores. One that an operator drains is among
// them: it has to own a shard to copy it. Callers must not change the result.
func (t *Type) Holders() map[sharding.Incarnation]uint32 {
	s := t.cluster
	cache := s.memberIndex().holders
	if cache[t] == nil {
		cache[t] = make(map[sharding.Incarnation]uint32, len(s.Slots()))
		for _, n := range s.Slots() {
			if s.Newest(s.slots[n].member.Node) == n && s.slots[n].reg.Hosts(t.name) && !s.Departing(n) {
				cache[t][s.StoreAt(n)] = n
			}
		}
	}
	return cache[t]
}

// adoptPersistence has a type keep its state as a region says. The region must have passed checkPersistence.
func (t *Type) adoptPersistence(g *protocol.RegionInfo) {
	s := t.cluster
	if !g.Hosts {
		return
	}
	if t.externalState != g.ExternalState {
		t.externalState, t.nodes = g.ExternalState, nil // the cached severities depend on it
	}
	if t.database.IsZero() || g.Persistence != t.persistence {
		t.database = g.Database
	}
	if g.Persistence == t.persistence {
		return
	}
	t.persistence, t.store, t.nodes = g.Persistence, nil, nil
	dropped := s.Dropped(t.name).Index
	if dropped != 0 {
		for _, i := range t.replicatedShards() {
			t.index.invalidate(i)
		}
		clear(t.copies) // of shards that were given up
	}
	if g.Persistence != protocol.PersistEmbedded {
		return
	}
	t.store = make([]uint32, t.numShards)
	for i, o := range t.owner {
		if reg := s.slots[o].reg; reg != nil {
			t.store[i] = s.storeNumber(reg.Info.Store, s.slots[o].member.Node)
		}
		if t.store[i] != 0 && dropped != 0 { // as in adoptStore
			c := t.Replicas(uint32(i))
			c.Life = dropped
			t.setReplicas(uint32(i), c)
			t.touch(uint32(i))
		}
	}
}

// inOtherDatabase reports whether a region would host the type in another database than the one it is bound to.
func (t *Type) inOtherDatabase(g *protocol.RegionInfo) bool {
	return g.Hosts && !g.Database.IsZero() && !t.database.IsZero() && g.Database != t.database
}

// withoutWrongDatabase drops all PostgreSQL regions of a node if one of them has the wrong database. The node is
// refused, and must not bind a new type to that database.
func (s *State) withoutWrongDatabase(regions []protocol.RegionInfo) []protocol.RegionInfo {
	wrong := slices.ContainsFunc(regions, func(g protocol.RegionInfo) bool {
		t := s.Type(g.Type)
		return t != nil && t.inOtherDatabase(&g)
	})
	if !wrong {
		return regions
	}
	return slices.DeleteFunc(slices.Clone(regions), func(g protocol.RegionInfo) bool { return !g.Database.IsZero() })
}

// checkPersistence returns why a region's persistence conflicts with the type's, or "".
func (t *Type) checkPersistence(g *protocol.RegionInfo, from sharding.Member) string {
	if why := t.checkWorkers(g); why != "" {
		return why
	}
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
			"set it back, or give the type another name", t.name, t.persistence, cmp.Or(g.Persistence, "memory"))
	}
	for _, n := range t.cluster.Slots() {
		who := t.cluster.slots[n].member
		if other := t.cluster.slots[n].reg.Region(t.name); who.Node != from.Node && other != nil && other.Hosts {
			if g.ExternalState != t.externalState {
				return fmt.Sprintf(`type %s has entity = "proxy" on only one of this node and node %s: set the same `+
					"on all nodes, or give the new type another name", t.name, who.Node)
			}
			return fmt.Sprintf("type %s has persistence = %q on node %s, and %q in this node's file: set the same on "+
				"all nodes", t.name, cmp.Or(t.persistence, "memory"), who.Node, cmp.Or(g.Persistence, "memory"))
		}
	}
	return ""
}

// HostsInMemory returns the members of other nodes that host a type in memory, if a registration would store it.
func (s *State) HostsInMemory(from sharding.Member, regions []protocol.RegionInfo) (hosts []sharding.Member) {
	for _, g := range regions {
		t := s.Type(g.Type)
		if t == nil || t.SurvivesMove() || !g.Hosts || g.Persistence == "" {
			continue
		}
		for _, n := range s.Slots() {
			if who := s.slots[n].member; who.Node != from.Node && s.slots[n].reg.Hosts(t.name) {
				hosts = append(hosts, who)
			}
		}
	}
	return hosts
}

// SurvivesMove reports whether the next owner of a shard finds its state.
func (t *Type) SurvivesMove() bool { return t.persistence != "" || t.externalState || t.workers != nil }

// IsProxy reports whether the type routes requests to existing servers.
func (t *Type) IsProxy() bool { return t.externalState }

// CheckStore says why a node may not bring the store that it names, with the count that it tells; nil: it may.
func (s *State) CheckStore(m sharding.Member, info *protocol.NodeInfo, c *protocol.StoreCount) *protocol.Refusal {
	if info.Store.IsZero() {
		return nil
	}
	if n := s.MemberWithStore(info.Store, m.Node); n != 0 {
		return &protocol.Refusal{Code: "store", Detail: fmt.Sprintf("the store of node %s is that of node "+
			"%s, so data_dir was copied: give node %s a data_dir of its own", m.Node, s.slots[n].member.Node, m.Node)}
	}
	if _, reg := s.Registered(m); reg != nil && reg.Info.Store == info.Store {
		return nil // it has been checked already, and this may be a delayed message
	}
	if n := s.numbers[info.Store]; n != 0 {
		return s.checkStoreCount(m, n, c)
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

// MemberWithStore returns the slot of a member that has a store and is not of the node but, or 0.
func (s *State) MemberWithStore(id sharding.Incarnation, but sharding.NodeID) uint32 {
	for _, n := range s.memberIndex().byStore[id] {
		if s.slots[n].member.Node != but {
			return n
		}
	}
	return 0
}
