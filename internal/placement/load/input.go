package load

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Fill adds the load of a type's shards to a strategy's input, and the sums over each node's shards. The sums follow a
// move at once. members has the member of each node of the input, and index the node of each slot. copying returns the
// shards of a type that are being copied to a new owner. Fill returns how many shards of followers it has visited.
func (lt *Table) Fill(
	in *pluginapi.Snapshot, t *metadata.Type, members []sharding.Member, index []uint32,
	copying func(*metadata.Type) []uint32, isLimited Limited,
) (visited int) {
	all, others := make([]loadTotal, len(members)), make([]loadTotal, len(members))
	for slot, total := range lt.totals {
		if slot < len(index) && index[slot] != pluginapi.NoOwner {
			all[index[slot]].add(total)
		}
	}
	followers := slices.DeleteFunc(lt.state.FollowersOf(t.Name()), func(f *metadata.Type) bool {
		return !f.CanFollow(t)
	})
	loads, visited := lt.groupLoads(t, followers, all, index)
	lt.fillMetrics(in, t, followers, isLimited)
	if loads == nil {
		return 0
	}
	lt.fillAges(t, &in.Load)
	loads.fillTraffic(&in.Load)
	loads.fillState(&in.Load)

	if len(lt.state.AllTypes()) > 1 {
		copy(others, all)
		for i := range loads.shards {
			if l := &loads.shards[i]; in.Owners[i] != pluginapi.NoOwner {
				others[in.Owners[i]].subtract(l.total())
			}
		}
		lt.anticipateOthers(t, followers, others, index, copying)
	}
	for k, who := range members {
		p, node := lt.nodes[who], &in.Nodes[k].Load
		if p.report == nil {
			continue
		}
		if p.report.Entities != nil {
			node.RateFast, node.RateSlow = pluginapi.Known(all[k].fast), pluginapi.Known(all[k].slow)
			node.OtherRate = pluginapi.Known(others[k].slow)
		}
		node.Work, node.OtherWork = pluginapi.Known(all[k].work), pluginapi.Known(others[k].work)
		fillSaturation(node, p.report, t.Name(), followers)
		fillNodeMetrics(&in.Nodes[k], p.report, t, followers)
		if state := p.report.State; state != nil {
			node.Bytes, node.OtherBytes = pluginapi.Known(state.Bytes), pluginapi.Known(others[k].bytes)
			node.Read, node.Write = pluginapi.Known(p.read), pluginapi.Known(p.write)
		}
	}
	return visited
}

// anticipateOthers counts the shards of other types that are being copied at their targets. Otherwise, for as long as a
// copy takes, every type would correct the same overload.
func (lt *Table) anticipateOthers(
	t *metadata.Type, followers []*metadata.Type, others []loadTotal, index []uint32,
	copying func(*metadata.Type) []uint32,
) {
	for _, other := range lt.state.AllTypes() {
		loads := lt.types[other]
		if other == t || slices.Contains(followers, other) || loads == nil {
			continue
		}
		for _, i := range copying(other) {
			l := &loads.shards[i]
			if from, to := index[l.slot], index[other.Target(i)]; from != pluginapi.NoOwner && to != pluginapi.NoOwner {
				others[from].subtract(l.total())
				others[to].add(l.total())
			}
		}
	}
}

// fillSaturation adds how busy a node's handlers are with a type and its followers.
func fillSaturation(
	node *pluginapi.NodeLoad, report *protocol.NodeLoad, name sharding.TypeName, followers []*metadata.Type,
) {
	k := slices.IndexFunc(report.Types, func(l protocol.TypeLoad) bool { return l.Type == name })
	if k < 0 {
		return
	}
	l := report.Types[k]
	for _, other := range report.Types {
		if slices.ContainsFunc(followers, func(f *metadata.Type) bool { return f.Name() == other.Type }) {
			l = combined(l, other)
		}
	}
	node.Busy, node.Handled = pluginapi.Known(uint64(l.Busy)), pluginapi.Known(uint64(l.Handled))
	node.ServiceTime, node.Delay = pluginapi.Known(uint64(l.Service)), pluginapi.Known(uint64(l.Delay)) // in queues
	node.Failures = pluginapi.Known(uint64(l.Failures))
}

func (lt *Table) fillAges(t *metadata.Type, out *pluginapi.ShardLoads) {
	out.Age = unknown(int(t.NumShards()))
	for i, g := range lt.grantsOf(t) {
		if t.Owner(uint32(i)) != 0 {
			out.Age[i] = lt.age(g)
		}
	}
}

func (tl *typeLoads) fillTraffic(out *pluginapi.ShardLoads) {
	n := len(tl.shards)
	for i := range tl.shards {
		l := &tl.shards[i]
		if !l.hasTraffic {
			continue
		}
		if out.Rate == nil {
			out.Entities, out.Rate, out.RateFast, out.RateSlow = unknown(n), unknown(n), unknown(n), unknown(n)
		}
		out.Entities[i], out.Rate[i] = l.entities, l.rate
		out.RateFast[i], out.RateSlow[i] = rounded(l.fast), rounded(l.slow)
		if out.Work == nil {
			out.Work = unknown(n)
		}
		out.Work[i] = rounded(l.work)
	}
}

func (tl *typeLoads) fillState(out *pluginapi.ShardLoads) {
	if !tl.sized {
		return
	}
	n := len(tl.shards)
	out.Bytes, out.Read, out.Write = slices.Repeat([]uint64{pluginapi.UnknownBytes}, n), unknown(n), unknown(n)
	for i := range tl.shards {
		if l := &tl.shards[i]; l.hasBytes {
			out.Bytes[i], out.Read[i], out.Write[i] = l.bytes, l.read, l.write
		}
	}
}

func unknown(n int) []uint32 { return slices.Repeat([]uint32{pluginapi.UnknownLoad}, n) }

// A move of a leading shard takes its followers along. So its strategy sees their load as part of the shard's own, and
// their bytes count against its hourly limit on copying.
//
// That also holds on a node that a follower may not use. Otherwise a shard would become lighter by moving there, and a
// strategy would fill that node with shards, each of them apart from its followers.

// groupLoads returns the load of each shard plus that of the shards which follow it. It is nil if nothing is known. In
// totals, which are by node, it counts a follower that is elsewhere at the node of its leading shard.
func (lt *Table) groupLoads(
	t *metadata.Type, followers []*metadata.Type, totals []loadTotal, index []uint32,
) (group *typeLoads, visited int) {
	own := lt.types[t]
	if !slices.ContainsFunc(followers, func(f *metadata.Type) bool { return lt.types[f] != nil }) {
		return own, 0
	}
	group = &typeLoads{shards: make([]shardLoad, t.NumShards())}
	if own != nil {
		copy(group.shards, own.shards)
		group.sized = own.sized
	}
	for _, f := range followers {
		loads := lt.types[f]
		if loads == nil {
			continue
		}
		visited += len(loads.shards)
		for i := range f.NumShards() {
			j, l := t.LeadingShard(i), &loads.shards[i]
			from, to := index[l.slot], index[t.Owner(j)]
			if !follows(t, f, i) || to == pluginapi.NoOwner {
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
	return group, visited
}

// follows reports whether the shard i of a follower f counts as part of its leading shard in t.
func follows(t, f *metadata.Type, i uint32) bool {
	return !f.IsAlias(i) && (f.Owner(i) == t.Owner(t.LeadingShard(i)) || f.Pin(i) == "")
}

// include adds the load of a follower. The size stays unknown while that of the shard itself is.
func (l *shardLoad) include(f *shardLoad) {
	l.hasTraffic = l.hasTraffic || f.hasTraffic
	l.entities, l.rate = sumOf(l.entities, f.entities), sumOf(l.rate, f.rate)
	l.fast, l.slow, l.work = l.fast+f.fast, l.slow+f.slow, l.work+f.work
	l.read, l.write, l.bytes = sumOf(l.read, f.read), sumOf(l.write, f.write), l.bytes+f.bytes
}

func sumOf(a, b uint32) uint32 { return uint32(min(uint64(a)+uint64(b), maxFigure)) }

// combined returns the saturation of two types on one node, as if they were one. Service is the time per message.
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
