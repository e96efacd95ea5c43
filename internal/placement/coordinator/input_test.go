package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The input is filled with what is known: loads, coordinates, roles, zones, capacity, busy shards.
func TestInput(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(6, "hash", "a", "b")
	r.answer(r.contact("a", 0, 1, 2, 3))
	load := uint64(500)
	r.commit(r.step(Received{
		From: who("b"),
		Message: &protocol.Renew{Load: &protocol.NodeLoad{CPU: &load, Shards: []protocol.ShardLoad{
			{Type: "t", Shard: 1, Entities: 7, Rate: 9},
			{Type: "t", Shard: 0, Entities: 1},
			{Type: "t", Shard: 60},
			{Type: "u", Shard: 1},
		}}},
	}))
	r.step(MemberSeen{Member: who("b"), Status: MemberFailed, Coord: pluginapi.Coord{Vec: []float64{1}}})
	r.commit(r.step(Requested{ID: 5, Request: PinShard{Type: "t", Shard: 2, Node: "a"}}))
	r.commit(r.step(Requested{ID: 6, Request: MoveShard{Type: "t", Shard: 3, To: "a"}}))
	reg := &protocol.Register{
		Info: protocol.NodeInfo{
			Address:  "c:1",
			Roles:    []string{"r"},
			Zone:     "z",
			Version:  "2",
			MaxWire:  protocol.Version,
			Capacity: 50,
			Tags:     map[string]string{"bb": "1", "a": "2"},
		},
		Regions: []protocol.RegionInfo{{Type: "t", NumShards: 6, Hosts: true}},
	}
	r.commit(r.step(Received{From: who("c"), Message: reg}))
	r.commit(r.step(Requested{ID: 7, Request: DrainNode{Node: "b", On: true}}))
	m := r.m
	in, members := m.runs["t"].scheduler.Input()
	require.NoError(t, in.Validate(nil))
	require.Equal(t, []sharding.Member{who("a"), who("b"), who("c")}, members)
	require.Equal(t, []int{0}, in.Candidates, "b drains, c has not settled")
	require.Equal(t, []uint32{0, 1, 0, 1, pluginapi.NoOwner, pluginapi.NoOwner}, in.Owners)
	require.Equal(t, []pluginapi.Busy{{Shard: 3, Target: 0}}, in.Busy)
	require.Equal(t, []pluginapi.Pin{{Shard: 2, Node: 0}}, in.Pinned)
	require.Equal(t, pluginapi.UnknownLoad, in.Load.Entities[0], "b does not own shard 0")
	require.Equal(t, uint32(7), in.Load.Entities[1])
	require.Equal(t, uint32(9), in.Load.Rate[1])
	require.Equal(t, uint64(99), in.MaxMoves, "one of 100 is in flight")
	require.Equal(t, uint64(1000), in.Now)
	require.Equal(t, r.m.State().Revision().Index, in.Revision)
	b, c := in.Nodes[1], in.Nodes[2]
	require.Equal(t, pluginapi.StateDraining, b.State)
	require.Equal(t, pluginapi.Known(500), b.Load.CPU)
	require.Equal(t, []float64{1}, b.Coord.Vec)
	require.Equal(t, pluginapi.Node{
		Name:        "c",
		Addr:        "c:1",
		Incarnation: inc(1).String(),
		State:       pluginapi.StateJoining,
		Roles:       []string{"r"},
		Version:     "2",
		Weight:      50,
		Zone:        "z",
		Tags:        []pluginapi.Tag{{Key: "a", Value: "2"}, {Key: "bb", Value: "1"}},
		Load:        pluginapi.NodeLoad{Shards: pluginapi.Known(0)},
	}, c)
	require.Equal(t, pluginapi.Known(3), in.Nodes[0].Load.Shards, "shards 0 and 2, and 3 is on its way")
	require.Equal(t, pluginapi.Known(1), b.Load.Shards)
	// A second incarnation: one node, its predecessor's shards are on it, and busy.
	r.commit(r.step(Received{From: who("b2"), Message: &protocol.Register{Info: newestInfo, Regions: reg.Regions}}))
	in, members = m.runs["t"].scheduler.Input()
	require.NoError(t, in.Validate(nil))
	require.Equal(t, who("b2"), members[1])
	require.Contains(t, in.Busy, pluginapi.Busy{Shard: 1, Target: pluginapi.NoTarget})
}

// A node names only the shards that have entities. What it does not name of its own is empty, and not unknown.
func TestShardsThatAreNotNamedAreEmpty(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(6, "hash", "a", "b")
	r.answer(r.contact("a", 0, 1, 2, 3))
	loads := func() pluginapi.ShardLoads {
		in, _ := r.m.runs["t"].scheduler.Input()
		return in.Load
	}
	require.Nil(t, loads().Entities, "nobody has counted")
	entities := uint64(7)
	r.step(Received{From: who("b"), Message: &protocol.Renew{Load: &protocol.NodeLoad{
		Entities: &entities,
		Shards:   []protocol.ShardLoad{{Type: "t", Shard: 1, Entities: 7, Rate: 9}},
	}}})
	unknown := pluginapi.UnknownLoad
	require.Equal(t, []uint32{unknown, 7, unknown, 0, unknown, unknown}, loads().Entities, "b owns 1 and 3")
	require.Equal(t, []uint32{unknown, 9, unknown, 0, unknown, unknown}, loads().Rate)
}
