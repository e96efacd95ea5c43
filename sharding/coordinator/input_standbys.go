package coordinator

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// standbys shows who has an in-sync standby of each shard, so that a move there costs nothing, and who is getting one.
func (m *Machine) standbys(in *pluginapi.Snapshot, t *typeState, index []uint32) {
	if len(t.copies) == 0 {
		return
	}
	holders := m.state.holders(t)
	for i, c := range t.copies { // unordered: each into its place, or sorted below
		column := &in.Standby
		for _, store := range c.Standbys() {
			switch node := index[holders[store]]; {
			case node == pluginapi.NoOwner:
			case c.Has(store):
				if *column == nil {
					*column = slices.Repeat([]uint32{pluginapi.NoOwner}, int(t.numShards))
				}
				(*column)[i], column = node, &in.Standby2
			default:
				in.Joining = append(in.Joining, pluginapi.Pin{Shard: i, Node: int(node)})
			}
		}
	}
	slices.SortFunc(in.Joining, func(a, b pluginapi.Pin) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Node, b.Node))
	})
}
