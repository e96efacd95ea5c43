package lab

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// Each type of a simulation has a world of its own. The worlds share the events of nodes, and their rounds are merged
// into one.

// otherType returns the world of one of Service.Others.
func (w *world) otherType(index int) *world {
	t, c, o := w.o.Service.Others[index], w.c.Clone(), w.o
	if t.Shards != len(c.s.Owners) {
		c.Shards(t.Shards).Limit(w.c.s.MaxMoves)
		if w.c.s.Standby != nil {
			c.Standby("")
		}
		if w.c.s.Standby2 != nil {
			c.Standby2("")
		}
	}
	c.s.Type, c.s.Pinned, c.s.Memo = t.Name, nil, nil
	c.s.Seed += uint64(index+1) * 0x9e3779b97f4a7c15
	o.Workload = t.Workload
	return startWorld(w.s, c, o, w.run)
}

// merge adds the round of another type.
func (r *Round) merge(typ string, other *Round) {
	for _, h := range other.Homes {
		h.Type = typ
		r.Homes = append(r.Homes, h)
	}
	for _, m := range other.Moves {
		m.Type = typ
		r.Moves = append(r.Moves, m)
	}
	for _, m := range other.Standbys {
		m.Type = typ
		r.Standbys = append(r.Standbys, m)
	}
	for _, text := range other.Failures {
		r.Failures = append(r.Failures, "type "+typ+": "+text)
	}
	if r.Fuel != nil && other.Fuel != nil {
		*r.Fuel += *other.Fuel
	} else {
		r.Fuel = nil
	}
	l := r.Load
	l.Stored, l.Copied = l.Stored+other.Load.Stored, l.Copied+min(other.Load.Copied, math.MaxUint64-l.Copied)
	l.Undone, l.Unowned = l.Undone+other.Load.Undone, l.Unowned+other.Load.Unowned
	l.HostCopied += min(other.Load.HostCopied, math.MaxUint64-l.HostCopied)
	l.Deferred, l.Disrupted = l.Deferred+other.Load.Deferred, l.Disrupted+other.Load.Disrupted
}

// jointImbalance is RoundLoad.Traffic and Bytes of the shards of all types. A message counts by its cost.
func jointImbalance(worlds []*world) (traffic, bytes float64) {
	first := worlds[0].c
	all := &Cluster{s: pluginapi.Snapshot{Nodes: first.s.Nodes}, candidate: first.candidate, rules: first.rules}
	var work, sizes []uint64
	for _, w := range worlds {
		index := make([]uint32, len(w.c.s.Nodes))
		for i := range index {
			index[i] = uint32(first.s.NodeIndex(w.c.name(i))) // NoTarget becomes NoOwner
		}
		t, stored := w.meter.served, w.meter.actual.Bytes
		for shard, owner := range w.c.s.Owners {
			if owner == pluginapi.NoOwner {
				continue
			}
			var size uint64
			if len(stored) > 0 {
				size = stored[shard]
			}
			all.s.Owners, sizes = append(all.s.Owners, index[owner]), append(sizes, size)
			work = append(work, uint64(1000*t.Cost*t.Counts[shard]))
		}
	}
	return loadImbalance(all, work), loadImbalance(all, sizes)
}
