package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// min_replicas is replicated state. A node's file raises it, and an operator sets it. Each shard records the minimum
// that its owner enforces (C6). A new shard starts at the type's. An existing one follows a raise as its set grows, so
// that raising it blocks no write.

// minimum is min_replicas of a type. Its zero value means 1.
type minimum struct {
	Value uint8 `cbor:"0,keyasint,omitempty"`
	// Filed is the highest value that a node's file has had. Only a higher one overrides what an operator has set.
	Filed uint8 `cbor:"1,keyasint,omitempty"`
	// Hosts is the most hosts that the type has had at once, as far as that limits the value.
	Hosts uint8 `cbor:"2,keyasint,omitempty"`
}

const maxReplicas = protocol.MaxStandbys + 1

func (m minimum) value() uint8 { return max(m.Value, 1) }

// ofNewShard is the value, unless the cluster has never had that many hosts.
func (m minimum) ofNewShard() uint8 { return max(min(m.Value, m.Hosts), 1) }

// hasMinimum says that the cluster's version has min_replicas, and the other rules that came with it.
func (s *State) hasMinimum() bool { return s.version >= protocol.VersionOfMinReplicas }

// MinReplicas returns min_replicas of a type, and the minimum that a new shard gets. The latter is lower until the
// cluster has had that many hosts.
func (s *State) MinReplicas(name sharding.TypeName) (value, ofNewShard int) {
	t := s.typeAt(name)
	if t == nil {
		return 1, 1
	}
	return int(t.minimum.value()), int(t.minimum.ofNewShard())
}

// hostsOf counts the nodes that may get replicas of a type, except for one member.
func (s *State) hostsOf(t *typeState, except uint32) (hosts int) {
	for _, n := range s.members() {
		if reg := s.slots[n].reg; n != except && s.newest(s.slots[n].member.Node) == n && reg.hosts(t.name) &&
			(!reg.drains(t.name) || reg.ends) && !s.node(t, n).Forbidden {
			hosts++
		}
	}
	return hosts
}

// takeMinimums follows a registration.
func (s *State) takeMinimums(reg *registration) {
	for _, g := range reg.regions {
		t := s.typeAt(g.Type)
		if !g.Hosts || !t.keepsState() || !s.hasMinimum() {
			continue
		}
		if filed := min(g.MinReplicas, maxReplicas); filed > t.minimum.Filed {
			t.minimum.Filed, t.minimum.Value = filed, max(filed, t.minimum.Value)
			s.spreadMinimum(t)
		}
		s.countHosts(t)
	}
}

// countHosts includes the forbidden ones, so that a narrow require blocks writes instead of lowering the minimum.
func (s *State) countHosts(t *typeState) {
	if t.minimum.Value > 1 {
		t.minimum.Hosts = max(t.minimum.Hosts, uint8(min(len(s.permittedHosts(t, selector.Rules{})), maxReplicas)))
	}
}

// followMinimum brings a shard's minimum as close to its type's as its set allows.
func (s *State) followMinimum(t *typeState, c *protocol.Copies) {
	if s.hasMinimum() {
		c.Min = min(max(c.Min, uint8(len(c.Set)), 1), t.minimum.value())
		c.Fresh = c.Fresh && c.BelowMin()
	}
}

// spreadMinimum does that for all shards of a type.
func (s *State) spreadMinimum(t *typeState) {
	for _, i := range t.copied() {
		c := *t.copies[i]
		if s.followMinimum(t, &c); c.Min != t.copies[i].Min {
			s.setCopies(t, i, c)
			s.touch(t, i)
		}
	}
}

func (s *State) setMinReplicas(q SetMinReplicas) (*protocol.Entry, Result) {
	body := &protocol.SetMinReplicas{Type: q.Type, Min: q.Min}
	if t, r := s.maySetMinimum(body); t == nil || t.minimum.value() == q.Min {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetMinReplicas, SetMinReplicas: body}, Result{}
}

func (s *State) maySetMinimum(e *protocol.SetMinReplicas) (*typeState, Result) {
	t, r := s.entryType(e.Type)
	switch {
	case t == nil:
		return nil, r
	case !t.keepsState():
		return nil, refuse(CodeRefused, "type %s has no replicas: min_replicas needs persistence = %q", t.name,
			protocol.PersistEmbedded)
	case !s.hasMinimum():
		return nil, refuse(CodeConflict, "min_replicas needs cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfMinReplicas, s.version)
	case e.Min < 1 || int(e.Min) > s.standbysWanted(t)+1:
		return nil, refuse(CodeRefused, "min_replicas of %s must be 1 to %d (standby + 1), not %d", t.name,
			s.standbysWanted(t)+1, e.Min)
	}
	return t, Result{}
}

func (s *State) applySetMinReplicas(e *protocol.SetMinReplicas) Result {
	t, r := s.maySetMinimum(e)
	if t != nil {
		t.minimum.Value = e.Min
		s.countHosts(t)
		s.spreadMinimum(t)
	}
	return r
}

// mayDrain refuses a drain that would leave a type with fewer hosts than its minimum.
func (s *State) mayDrain(n uint32) Result {
	for _, t := range s.types {
		if r := s.keepsMinimum(t, n); r.Code != "" {
			return r
		}
	}
	return Result{}
}

// keepsMinimum does that for one type.
func (s *State) keepsMinimum(t *typeState, n uint32) Result {
	least, left := int(t.minimum.ofNewShard()), s.hostsOf(t, n)
	if least > 1 && left < least && (s.node(t, n).Eligible() || s.minimumNeedsForbidden(t, n)) {
		return refuse(CodeConflict, "draining node %s would leave %s with %s, and its min_replicas is %d: add a "+
			"node first, or lower min_replicas with drover cluster set", s.slots[n].member.Node, t.name,
			count(left, "host"), least)
	}
	return Result{}
}

// minimumNeedsForbidden reports whether a member is forbidden, and some shard is at its minimum with a replica there.
func (s *State) minimumNeedsForbidden(t *typeState, n uint32) bool {
	return s.node(t, n).Forbidden && slices.ContainsFunc(t.copies, func(c *protocol.Copies) bool {
		return c.Has(s.storeAt(n)) && len(c.Set) <= int(c.Min)
	})
}

// evict takes a store out of the sets, because its node has come back with an empty, outdated or different disk. An
// owner keeps a silent replica that the minimum needs, and cannot see that it is worthless. A node with an outdated
// store is admitted once that is in no set.
func (m *Machine) evict(store sharding.Incarnation) {
	evictable := func(t *typeState) bool { return len(m.state.evictable(t, store)) > 0 }
	if !m.state.hasMinimum() || m.evicting ||
		!slices.ContainsFunc(m.state.types, evictable) {
		return
	}
	m.evicting = true
	e := &protocol.Entry{Kind: protocol.KindEvictStore, EvictStore: &protocol.EvictStore{Store: store}}
	m.propose(e, func(Result) { m.evicting = false })
}

// evictReplaced evicts the stores of nodes that have come back with another one. The owner of an idle shard would take
// long to notice, and the shard has one replica fewer than it seems until then.
func (m *Machine) evictReplaced() {
	s := m.state
	if !s.hasHealth() || m.at < m.replaceAt || m.evicting {
		return
	}
	m.replaceAt = never
	for _, st := range s.stores {
		if now := s.storeAt(s.newest(st.node)); !now.IsZero() && now != st.id {
			if m.evict(st.id); m.evicting {
				m.replaceAt = m.at.Add(retryAfter)
				return
			}
		}
	}
}

// forgetStore returns the entry that evicts the store of a node that is gone for good, or nil if no shard needs one.
// Nobody waits for that store any more.
func (m *Machine) forgetStore(node sharding.NodeID) (e *protocol.Entry) {
	s := m.state
	for _, st := range s.stores {
		if st.node != node || !s.hasMinimum() {
			continue
		}
		for _, t := range s.types {
			m.run(t).scheduler.StoreForgotten(st.id)
			has := func(i uint32) bool { return t.copies[i].Has(st.id) }
			if slices.ContainsFunc(union(s.indexOf(t).byStore[st.id]), has) {
				e = &protocol.Entry{Kind: protocol.KindEvictStore, EvictStore: &protocol.EvictStore{Store: st.id}}
			}
		}
	}
	return e
}

// evictable lists the shards that have a store in their set and are served from another one.
func (s *State) evictable(t *typeState, store sharding.Incarnation) []uint32 {
	if s.bringer(store, "") != 0 {
		return nil
	}
	return slices.DeleteFunc(union(s.indexOf(t).byStore[store]), func(i uint32) bool {
		return !t.copies[i].Has(store) || t.state[i] != protocol.Homed
	})
}

func (s *State) applyEvictStore(e *protocol.EvictStore) Result {
	for _, t := range s.types {
		for _, i := range s.evictable(t, e.Store) {
			c := *t.copies[i]
			s.noteFormer(&c, e.Store)
			dropStandby(&c, e.Store)
			c.Set = without(c.Set, e.Store)
			s.setCopies(t, i, c)
			s.touch(t, i)
		}
	}
	return Result{}
}
