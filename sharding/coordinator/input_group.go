package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/cluster/metadata"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/protocol"
)

// A move of a leading shard takes its followers along. So its strategy sees their load as part of the shard's own, and
// its copy budget is charged for their bytes.
//
// That also holds on a node that a follower may not use. Otherwise a shard would become lighter by moving there, and a
// strategy would fill that node with shards, each of them apart from its followers.

// followers returns the types that follow the view's type.
func (v *view) followers() []*metadata.Type {
	return slices.DeleteFunc(v.m.state.FollowersOf(v.t.Name()), func(f *metadata.Type) bool { return !f.CanFollow(v.t) })
}

// groupLoads returns the load of each shard plus that of the shards which follow it. It is nil if nothing is known. In
// totals, which are by node, it counts a follower that is elsewhere at the node of its leading shard.
func (v *view) groupLoads(followers []*metadata.Type, totals []loadTotal, index []uint32) *typeLoads {
	m, t := v.m, v.t
	own := m.loads.types[t]
	if !slices.ContainsFunc(followers, func(f *metadata.Type) bool { return m.loads.types[f] != nil }) {
		return own
	}
	group := &typeLoads{shards: make([]shardLoad, t.NumShards())}
	if own != nil {
		copy(group.shards, own.shards)
		group.sized = own.sized
	}
	for _, f := range followers {
		loads := m.loads.types[f]
		if loads == nil {
			continue
		}
		m.charge(len(loads.shards), costOfInput)
		for i := range f.NumShards() {
			j, l := t.LeadingShard(i), &loads.shards[i]
			from, to := index[l.slot], index[t.Owner(j)]
			follows := f.Owner(i) == t.Owner(j) || f.Pin(i) == ""
			if !follows || f.IsAlias(i) || to == pluginapi.NoOwner {
				continue
			}
			if from != pluginapi.NoOwner {
				totals[from].subtract(l.total())
			}
			totals[to].subtract(group.shards[j].total())
			group.shards[j].include(l)
			totals[to].add(group.shards[j].total())
		}
	}
	return group
}

// include adds the load of a follower. The size stays unknown while that of the shard itself is.
func (l *shardLoad) include(f *shardLoad) {
	l.hasTraffic, l.hasWork = l.hasTraffic || f.hasTraffic, l.hasWork || f.hasWork
	l.entities, l.rate = sumOf(l.entities, f.entities), sumOf(l.rate, f.rate)
	l.fast, l.slow, l.work = l.fast+f.fast, l.slow+f.slow, l.work+f.work
	l.read, l.write, l.bytes = sumOf(l.read, f.read), sumOf(l.write, f.write), l.bytes+f.bytes
}

func sumOf(a, b uint32) uint32 { return uint32(min(uint64(a)+uint64(b), mostLoad)) }

// combined returns the saturation of two types on one node, as if they were one type.
func combined(a, b protocol.TypeLoad) protocol.TypeLoad {
	const second = 1_000_000 // µs
	mean := func(x, y uint32) uint32 {
		m, n := float64(a.Handled), float64(b.Handled)
		return uint32((float64(x)*m + float64(y)*n) / max(m+n, 1))
	}
	idle := uint64(second-min(a.Busy, second)) * uint64(second-min(b.Busy, second)) / second // if they are independent
	return protocol.TypeLoad{
		Type: a.Type, Busy: second - uint32(idle), Handled: sumOf(a.Handled, b.Handled),
		Service: mean(a.Service, b.Service), Delay: mean(a.Delay, b.Delay), Failures: mean(a.Failures, b.Failures),
	}
}
