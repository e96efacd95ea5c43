package lab

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// setBackground takes Options.Background for a round.
func (w *world) setBackground(round int) {
	if w.o.Background == nil {
		return
	}
	b := w.o.Background(round)
	w.unused, w.onDemand = b.Unused, w.onDemand || round == 1 && len(b.Unused) > 0
	for i := range w.c.s.Nodes {
		n := &w.c.s.Nodes[i]
		if l, known := b.Others[n.Name]; known {
			n.Load.OtherRate, n.Load.OtherWork, n.Load.OtherBytes = l.OtherRate, l.OtherWork, l.OtherBytes
			w.others[n.Name] = l.Shards.Value
		}
	}
}

// wanted returns the shards that are in use and have no owner.
func (w *world) wanted() []uint32 {
	return slices.DeleteFunc(w.c.Homeless(), func(shard uint32) bool {
		_, unused := slices.BinarySearch(w.unused, shard)
		return unused && w.c.s.PinnedTo(shard) == pluginapi.NoTarget
	})
}
