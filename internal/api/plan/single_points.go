package plan

import (
	"cmp"
	"iter"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Domains finds the nodes and zones whose loss alone would stop writes. That depends only on where votes and replicas
// are now, so it needs no simulation. A cluster's only node or zone is never reported.
type Domains struct {
	up      []protocol.MemberRecord
	byStore map[sharding.Incarnation]*protocol.MemberRecord
	byName  map[sharding.NodeID]*protocol.MemberRecord
	zoned   bool // the members are in several zones
}

// NewDomains takes the running members.
func NewDomains(up []protocol.MemberRecord) *Domains {
	d := &Domains{
		up: up, byStore: map[sharding.Incarnation]*protocol.MemberRecord{},
		byName: map[sharding.NodeID]*protocol.MemberRecord{},
	}
	for i := range up {
		d.byStore[up[i].Info.Store], d.byName[up[i].Member.Node] = &up[i], &up[i]
		d.zoned = d.zoned || up[i].Info.Zone != up[0].Info.Zone
	}
	return d
}

// Quorum returns the single points of failure of the quorum.
func (d *Domains) Quorum(voters []sharding.Incarnation) (v spec.SinglePointsView) {
	votes := func(m *protocol.MemberRecord) bool { return slices.Contains(voters, m.Info.Server) }
	d.require(&v, len(voters)/2+1, d.members(votes))
	return v
}

// Type returns those of a type. shards is nil unless their state is on the nodes.
func (d *Domains) Type(t sharding.TypeName, shards iter.Seq[*protocol.ShardRecord]) spec.SinglePointsView {
	v := spec.SinglePointsView{Type: t}
	if shards == nil {
		d.require(&v, 1, d.members(func(m *protocol.MemberRecord) bool { return m.Accepts(t) }))
		return v
	}
	var holders []*protocol.MemberRecord
	for r := range shards {
		needed := 1
		holders = holders[:0]
		if c := r.Copies; c != nil {
			needed = max(int(c.Min), 1)
			for _, store := range c.Set {
				holders = append(holders, d.byStore[store])
			}
		} else {
			holders = append(holders, d.byName[r.Owner.Node])
		}
		d.require(&v, needed, slices.DeleteFunc(holders, func(m *protocol.MemberRecord) bool { return m == nil }))
	}
	return v
}

func (d *Domains) members(match func(*protocol.MemberRecord) bool) (group []*protocol.MemberRecord) {
	for i := range d.up {
		if match(&d.up[i]) {
			group = append(group, &d.up[i])
		}
	}
	return group
}

// require adds the nodes and zones without which a group has fewer members than it needs, unless it already has.
func (d *Domains) require(v *spec.SinglePointsView, needed int, group []*protocol.MemberRecord) {
	if len(d.up) < 2 || len(group) < needed {
		return
	}
	for _, m := range group {
		if len(group) == needed {
			v.Nodes = insertSorted(v.Nodes, m.Member.Node)
		}
		elsewhere := 0
		for _, other := range group {
			if other.Info.Zone != m.Info.Zone {
				elsewhere++
			}
		}
		if elsewhere < needed && d.zoned && m.Info.Zone != "" {
			v.Zones = insertSorted(v.Zones, m.Info.Zone)
		}
	}
}

func insertSorted[T cmp.Ordered](set []T, v T) []T {
	if i, has := slices.BinarySearch(set, v); !has {
		return slices.Insert(set, i, v)
	}
	return set
}
