package lab

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// reshard doubles the shards at once. As in a cluster, each child starts on its parent's node with its standbys and
// its pin. The two get half of the load each. A child does not follow a move of its parent that is under way.
func (w *world) reshard() {
	s := &w.c.s
	n := uint32(len(s.Owners))
	if n == 0 || 2*n > sharding.MaxShards {
		w.c.fail("event reshard: doubling %d shards must give 1 to %d", n, sharding.MaxShards)
		return
	}
	s.Owners, s.Standby, s.Standby2 = twice(s.Owners), twice(s.Standby), twice(s.Standby2)
	s.Load = divideLoads(s.Load)
	for _, shard := range s.Waiting {
		s.Waiting = append(s.Waiting, shard+n)
	}
	for _, p := range s.Pinned {
		s.Pinned = append(s.Pinned, pluginapi.Pin{Shard: p.Shard + n, Node: p.Node})
	}
	clear(w.loose)
	if m := w.meter; m != nil {
		m.actual, m.reported = divideLoads(m.actual), divideLoads(m.reported)
		if workload := w.o.Workload; workload != nil {
			w.o.Workload = func(round int) (actual, reported pluginapi.ShardLoads) {
				actual, reported = workload(round)
				return divideLoads(actual), divideLoads(reported)
			}
		}
		if t := m.served; t != nil {
			demand := t.demand
			t.demand = func(round int) []float64 { return twice(demand(round)) } // it is relative
			t.Double()
		}
	}
}

func twice[T any](column []T) []T {
	if column == nil {
		return nil
	}
	return slices.Concat(column, column)
}

func divideLoads(l pluginapi.ShardLoads) pluginapi.ShardLoads {
	const unknown = pluginapi.UnknownLoad
	return pluginapi.ShardLoads{
		Entities: halves(l.Entities, unknown), Rate: halves(l.Rate, unknown),
		Bytes: halves(l.Bytes, pluginapi.UnknownBytes), Read: halves(l.Read, unknown), Write: halves(l.Write, unknown),
		RateFast: halves(l.RateFast, unknown), RateSlow: halves(l.RateSlow, unknown), Work: halves(l.Work, unknown),
		Age: twice(l.Age), Metrics: mapMetrics(l.Metrics, func(v []uint32) []uint32 { return halves(v, unknown) }),
	}
}

// halves divides each figure between a parent and its child.
func halves[T uint32 | uint64](column []T, unknown T) []T {
	out := twice(column)
	for i, v := range column {
		if v != unknown {
			out[i], out[i+len(column)] = v-v/2, v/2
		}
	}
	return out
}
