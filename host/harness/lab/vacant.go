package lab

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
)

// A shard that is waiting and has no owner is a vacant number, as in a named type. In the model, it is a shard for
// which nobody asks.

// setVacant removes some shards, or adds those of them that are vacant.
func (w *world) setVacant(shards []uint32, vacant bool) {
	s := &w.c.s
	if !w.c.has(shards) {
		return
	}
	shards = slices.Compact(slices.Sorted(slices.Values(shards)))
	s.Waiting = slices.DeleteFunc(s.Waiting, func(i uint32) bool {
		return isAmong(shards, i) && (vacant || s.Owners[i] == pluginapi.NoOwner)
	})
	if !vacant {
		return
	}
	s.Waiting = append(s.Waiting, shards...)
	s.Busy = slices.DeleteFunc(s.Busy, func(b pluginapi.Busy) bool { return isAmong(shards, b.Shard) })
	s.Joining = slices.DeleteFunc(s.Joining, func(p pluginapi.Pin) bool { return isAmong(shards, p.Shard) })
	for _, i := range shards {
		w.put(i, pluginapi.NoTarget)
		for _, column := range w.c.standbys() {
			column[i] = pluginapi.NoOwner
		}
	}
	w.c.unpin(shards)
}

// vacant returns the vacant numbers in ascending order.
func (c *Cluster) vacant() []uint32 {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(c.s.Waiting))), func(i uint32) bool {
		return c.s.Owners[i] != pluginapi.NoOwner
	})
}

// showVacant changes an input of the model to what a named type would have.
func (w *world) showVacant(in *pluginapi.Snapshot) {
	if len(w.vacant) > 0 {
		away := in.Waiting
		*in = *decision.ClassView(in, func(i uint32) bool { return !isAmong(w.vacant, i) })
		in.Waiting = slices.Compact(slices.Sorted(slices.Values(slices.Concat(away, in.Waiting))))
	}
}

func isAmong(sorted []uint32, shard uint32) bool {
	_, is := slices.BinarySearch(sorted, shard)
	return is
}
