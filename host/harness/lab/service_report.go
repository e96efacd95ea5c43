package lab

import (
	"math"

	"github.com/droverhq/drover/internal/strategy/queueing"
	"github.com/droverhq/drover/pluginapi"
)

// writtenPerMessage is the bytes of state that a message writes.
const writtenPerMessage = 256

// nodeTotal is the load of one or more types on a node.
type nodeTotal struct{ shards, rate, work, bytes uint64 }

// replaceTraffic replaces the traffic of the workload with that of the callers, which is unknown before their first
// round.
func (t *servedType) replaceTraffic() {
	m := t.world.meter
	l := &m.reported
	l.Rate, l.RateFast = queueing.Column(t.Counts, 1), queueing.Column(t.Rate.Fast, 1000)
	l.RateSlow, l.Work = queueing.Column(t.Rate.Slow, 1000), queueing.Column(t.Work.Slow, 1e6)
	if l.Write != nil {
		l.Write = queueing.Column(t.Counts, writtenPerMessage)
	}
	m.actual.Rate, m.actual.RateFast = l.Rate, nil
}

// reportOthers gives the nodes the load of the other types, if the simulation has any.
func (t *servedType) reportOthers() {
	if len(t.service.types) == 1 {
		return
	}
	t.sumUp()
	for i := range t.world.c.s.Nodes {
		n := &t.world.c.s.Nodes[i]
		var sum nodeTotal
		for _, other := range t.service.types {
			if h := other.held[n.Name]; other != t {
				sum = nodeTotal{sum.shards + h.shards, sum.rate + h.rate, sum.work + h.work, sum.bytes + h.bytes}
			}
		}
		n.Load.OtherRate, n.Load.OtherWork = pluginapi.Known(sum.rate), pluginapi.Known(sum.work)
		n.Load.OtherBytes = pluginapi.Known(sum.bytes)
		t.world.others[n.Name] = sum.shards
	}
}

// sumUp notes the type's load on each node. As in the coordinator, a shard that is being moved counts at its target.
func (t *servedType) sumUp() {
	s, m := &t.world.c.s, t.world.meter
	targets := map[uint32]uint32{}
	for _, b := range s.Busy {
		if b.Target != pluginapi.NoTarget {
			targets[b.Shard] = uint32(b.Target)
		}
	}
	totals := make([]nodeTotal, len(s.Nodes))
	for shard, node := range s.Owners {
		if target, ok := targets[uint32(shard)]; ok {
			node = target
		}
		if node == pluginapi.NoOwner {
			continue
		}
		total := &totals[node]
		total.shards++
		if m.known[shard] && len(m.reported.Work) > 0 {
			total.rate += uint64(m.reported.RateSlow[shard])
			total.work += uint64(m.reported.Work[shard])
		}
		if m.known[shard] && len(m.reported.Bytes) > 0 {
			total.bytes += m.reported.Bytes[shard]
		}
	}
	t.held = make(map[string]nodeTotal, len(totals))
	for i, total := range totals {
		t.held[s.Nodes[i].Name] = total
	}
}

// reportSaturation gives the nodes the type's saturation, and completes their work with that of other types.
func (t *servedType) reportSaturation() {
	for i := range t.world.c.s.Nodes {
		n := &t.world.c.s.Nodes[i]
		l := &n.Load
		if len(t.world.meter.reported.Work) > 0 {
			l.OtherWork.Known, l.Work.Value = true, l.Work.Value+l.OtherWork.Value
		}
		var s queueing.Saturation
		var known bool
		if node := t.service.nodes[n.Name]; node != nil {
			s, known = node.Saturation(t.index)
		}
		figure := func(x float64) pluginapi.Figure {
			return pluginapi.Figure{Value: uint64(min(math.Round(x), math.MaxUint32-1)), Known: known}
		}
		l.Busy, l.Handled, l.Failures = figure(1e6*s.Busy), figure(1000*s.Handled), figure(1000*s.Failures)
		l.ServiceTime, l.Delay = figure(1e6*s.Service), figure(1e6*s.Delay)
	}
}
