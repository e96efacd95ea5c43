package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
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
	// Permitted is the most hosts that require has permitted at once, up to maxReplicas: see default_replicas.go.
	Permitted uint8 `cbor:"3,keyasint,omitempty" since:"14"`
}

const maxReplicas = protocol.MaxStandbys + 1

func (m minimum) value() uint8 { return max(m.Value, 1) }

// ofNewShard is the value, unless the cluster has never had that many hosts.
func (m minimum) ofNewShard() uint8 { return max(min(m.Value, m.Hosts), 1) }

// HasMinimum reports whether the cluster's version has min_replicas, and the other rules that came with it.
func (s *State) HasMinimum() bool { return s.version >= protocol.VersionOfMinReplicas }

// isHost reports whether a member is its node's newest, and hosts the type. A shutdown does not count as a drain.
func (t *Type) isHost(n uint32) bool {
	at := &t.cluster.slots[n]
	drained := at.reg.drains(t.name) && !at.reg.Ends
	return t.Newest(at.member.Node) == n && at.reg.Hosts(t.name) && !drained
}

// hostsOf counts the nodes that may get replicas of a type, except for one member.
func (t *Type) hostsOf(except uint32) (hosts int) {
	for _, n := range t.Slots() {
		if n != except && t.isHost(n) && !t.Node(n).Forbidden {
			hosts++
		}
	}
	return hosts
}

// adoptMinimums follows a registration.
func (s *State) adoptMinimums(reg *Registration) {
	for _, g := range reg.regions {
		t := s.Type(g.Type)
		if !g.Hosts || !t.HasReplicas() || !s.HasMinimum() {
			continue
		}
		t.raiseMinimum(min(g.MinReplicas, maxReplicas))
		t.countHosts()
		t.adoptDefaults()
	}
}

// raiseMinimum applies the min_replicas of a file, unless a file has had as much before.
func (t *Type) raiseMinimum(fromFile uint8) {
	if fromFile > t.minimum.Filed {
		t.minimum.Filed, t.minimum.Value = fromFile, max(fromFile, t.minimum.Value)
		t.propagateMinimum()
	}
}

// countHosts includes the forbidden ones, so that a narrow require blocks writes instead of lowering the minimum.
func (t *Type) countHosts() {
	if t.minimum.Value > 1 {
		t.minimum.Hosts = max(t.minimum.Hosts, uint8(min(len(t.permittedHosts(selector.Rules{})), maxReplicas)))
	}
}

// followMinimum brings a shard's minimum as close to its type's as its set allows.
func (t *Type) followMinimum(c *protocol.Copies) {
	if t.cluster.HasMinimum() {
		c.Min = min(max(c.Min, uint8(len(c.Set)), 1), t.minimum.value())
		c.Fresh = c.Fresh && c.BelowMin()
	}
}

// propagateMinimum does that for all shards of a type.
func (t *Type) propagateMinimum() {
	for _, i := range t.replicatedShards() {
		c := *t.copies[i]
		t.followMinimum(&c)
		if c.Min != t.copies[i].Min {
			t.setReplicas(i, c)
			t.touch(i)
		}
	}
}

// CheckMinReplicas returns the type that an entry changes, or nil and the refusal.
func (s *State) CheckMinReplicas(e *protocol.SetMinReplicas) (*Type, Result) {
	t, r := s.FindType(e.Type)
	switch {
	case t == nil:
		return nil, r
	case !t.HasReplicas():
		return nil, refuse(CodeRefused, "type %s has no replicas: min_replicas needs persistence = %q", t.name,
			protocol.PersistEmbedded)
	case !s.HasMinimum():
		return nil, refuse(CodeConflict, "min_replicas needs cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfMinReplicas, s.version)
	case e.Min < 1 || int(e.Min) > t.mostStandbys()+1:
		return nil, refuse(CodeRefused, "min_replicas of %s must be 1 to %d (standby + 1), not %d", t.name,
			t.mostStandbys()+1, e.Min)
	}
	return t, Result{}
}

func (s *State) applySetMinReplicas(e *protocol.SetMinReplicas) Result {
	t, r := s.CheckMinReplicas(e)
	if t != nil {
		t.minimum.Value = e.Min
		t.countHosts()
		t.propagateMinimum()
	}
	return r
}

// CheckDrain refuses a drain that would leave a type with fewer hosts than its minimum.
func (s *State) CheckDrain(n uint32) Result {
	for _, t := range s.types {
		if r := t.checkMinimumWithout(n); r.Code != "" {
			return r
		}
	}
	return Result{}
}

// checkMinimumWithout does that for one type.
func (t *Type) checkMinimumWithout(n uint32) Result {
	least, left := int(t.minimum.ofNewShard()), t.hostsOf(n)
	tooFew := least > 1 && left < least
	if tooFew && (t.Node(n).Eligible() || t.minimumNeedsForbidden(n)) {
		return refuse(CodeConflict, "draining node %s would leave %s with %s, and its min_replicas is %d: add a "+
			"node first, or lower min_replicas with drover cluster set", t.cluster.slots[n].member.Node, t.name,
			Count(left, "host"), least)
	}
	return Result{}
}

// minimumNeedsForbidden reports whether a member is forbidden, and some shard is at its minimum with a replica there.
func (t *Type) minimumNeedsForbidden(n uint32) bool {
	return t.Node(n).Forbidden && slices.ContainsFunc(t.copies, func(c *protocol.Copies) bool {
		return c.Has(t.cluster.StoreAt(n)) && len(c.Set) <= int(c.Min)
	})
}

// Evictable lists the shards that have a store in their set and are served from another one.
func (t *Type) Evictable(store sharding.Incarnation) []uint32 {
	if t.cluster.MemberWithStore(store, "") != 0 {
		return nil
	}
	return slices.DeleteFunc(union(t.currentIndex().byStore[store]), func(i uint32) bool {
		return !t.copies[i].Has(store) || t.state[i] != protocol.Homed
	})
}

func (s *State) applyEvictStore(e *protocol.EvictStore) Result {
	for _, t := range s.types {
		for _, i := range t.Evictable(e.Store) {
			c := *t.copies[i]
			s.noteFormer(&c, e.Store)
			dropStandby(&c, e.Store)
			c.Set = without(c.Set, e.Store)
			t.setReplicas(i, c)
			t.touch(i)
		}
	}
	return Result{}
}
