package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/cluster/metadata"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// showLoads fills in the last known load of the type's shards, and the sums over each node's shards. A node's sums
// follow a move at once. index gives the node of each slot.
func (v *view) showLoads(in *pluginapi.Snapshot, members []sharding.Member, index []uint32) {
	m, t := v.m, v.t
	all, others := make([]loadTotal, len(members)), make([]loadTotal, len(members))
	for slot, total := range m.loads.totals {
		if slot < len(index) && index[slot] != pluginapi.NoOwner {
			all[index[slot]].add(total)
		}
	}
	followers := v.followers()
	loads := v.groupLoads(followers, all, index)
	if loads == nil {
		return
	}
	v.showAges(&in.Load)
	loads.showTraffic(&in.Load)
	loads.showState(&in.Load)

	if len(m.state.AllTypes()) > 1 {
		copy(others, all)
		for i := range loads.shards {
			if l := &loads.shards[i]; in.Owners[i] != pluginapi.NoOwner {
				others[in.Owners[i]].subtract(l.total())
			}
		}
		v.anticipateOthers(followers, others, index)
	}
	for k, who := range members {
		p, node := m.peers[who], &in.Nodes[k].Load
		if p == nil || p.load == nil {
			continue
		}
		if p.load.Entities != nil {
			node.RateFast, node.RateSlow = pluginapi.Known(all[k].fast), pluginapi.Known(all[k].slow)
			node.OtherRate = pluginapi.Known(others[k].slow)
		}
		if p.load.Averaged {
			node.Work, node.OtherWork = pluginapi.Known(all[k].work), pluginapi.Known(others[k].work)
		}
		showSaturation(node, p.load, t.Name(), followers)
		if state := p.load.State; state != nil {
			node.Bytes, node.OtherBytes = pluginapi.Known(state.Bytes), pluginapi.Known(others[k].bytes)
			node.Read, node.Write = pluginapi.Known(p.read), pluginapi.Known(p.write)
		}
	}
}

// anticipateOthers counts the shards of other types that are being copied at their targets. Otherwise, for as long as a
// copy takes, every type would correct the same overload.
func (v *view) anticipateOthers(followers []*metadata.Type, others []loadTotal, index []uint32) {
	m, t := v.m, v.t
	for _, other := range m.state.AllTypes() {
		r, loads := m.runs[other.Name()], m.loads.types[other]
		if other == t || slices.Contains(followers, other) || r == nil || loads == nil {
			continue
		}
		for _, i := range r.scheduler.Copying() {
			l := &loads.shards[i]
			if from, to := index[l.slot], index[other.Target(i)]; from != pluginapi.NoOwner && to != pluginapi.NoOwner {
				others[from].subtract(l.total())
				others[to].add(l.total())
			}
		}
	}
}

func showSaturation(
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
	node.ServiceTime, node.Delay = pluginapi.Known(uint64(l.Service)), pluginapi.Known(uint64(l.Delay))
	node.Failures = pluginapi.Known(uint64(l.Failures))
}

func (v *view) showAges(out *pluginapi.ShardLoads) {
	m, t := v.m, v.t
	out.Age = unknown(int(t.NumShards()))
	for i, g := range m.ages.of(t) {
		if t.Owner(uint32(i)) != 0 {
			out.Age[i] = m.age(g)
		}
	}
}

func (tl *typeLoads) showTraffic(out *pluginapi.ShardLoads) {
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
		if !l.hasWork {
			continue
		}
		if out.Work == nil {
			out.Work = unknown(n)
		}
		out.Work[i] = rounded(l.work)
	}
}

func (tl *typeLoads) showState(out *pluginapi.ShardLoads) {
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
