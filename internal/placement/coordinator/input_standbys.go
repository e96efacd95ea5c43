package coordinator

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// showStandbys shows who has an in-sync standby of each shard, so that a move there costs nothing, and who is getting
// one.
func (v *view) showStandbys(in *pluginapi.Snapshot, index []uint32) {
	m, t := v.m, v.t
	if !t.HasStandbys() {
		return
	}
	holders, nodes := t.Holders(), []uint32{pluginapi.NoOwner} // by the number of a store
	for _, store := range m.state.Stores() {
		nodes = append(nodes, index[holders[store.ID]])
	}
	for i := range t.NumShards() {
		stores, inSync := t.Standbys(i)
		column := &in.Standby
		for k, number := range stores {
			switch node := nodes[number]; {
			case node == pluginapi.NoOwner:
			case inSync[k]:
				if *column == nil {
					*column = slices.Repeat([]uint32{pluginapi.NoOwner}, int(t.NumShards()))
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
