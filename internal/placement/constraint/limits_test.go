package constraint

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/pluginapi"
)

// Node 0 has shard 0, and shard 1 is on its way from node 1 to node 0. Shard 2 has no owner.
func TestHardLimits(t *testing.T) {
	const unknown = pluginapi.UnknownLoad
	metric := func(values ...uint32) pluginapi.ShardLoads {
		return pluginapi.ShardLoads{Metrics: []pluginapi.ShardMetric{{Name: "heap", Values: values}}}
	}
	scaled := func(scale pluginapi.Scale, values ...uint32) pluginapi.ShardLoads {
		load := metric(0, 0, 0)
		load.Metrics[0].Scaled, load.Metrics[0].Scale = values, scale
		return load
	}
	for name, c := range map[string]struct {
		of     string
		load   pluginapi.ShardLoads
		shards []byte
		needs  [2]uint64 // the least limit of each node under which shard 2 fits
	}{
		"shards":    {of: "#shards", needs: [2]uint64{3, 2}},
		"selected":  {of: "#shards", shards: []byte{0b110}, needs: [2]uint64{2, 2}},
		"a metric":  {of: "heap", load: metric(10, 30, 5), needs: [2]uint64{45, 35}},
		"the mean":  {of: "heap", load: metric(10, 30, unknown), needs: [2]uint64{60, 50}},
		"fractions": {of: "heap", load: scaled(1, 400_000, 600_000, 400_000), needs: [2]uint64{2, 1}},
		"large":     {of: "heap", load: scaled(1e9, 1e9, 3e9, 2e9), needs: [2]uint64{6e12, 5e12}},
		"traffic": {
			of: "#traffic", load: pluginapi.ShardLoads{RateSlow: []uint32{1000, 1500, 1}}, needs: [2]uint64{3, 2},
		},
		"bytes": {
			of: "#bytes", load: pluginapi.ShardLoads{Bytes: []uint64{1024, 4095, pluginapi.UnknownBytes}},
			needs: [2]uint64{6 << 10, 5 << 10},
		},
		"no figure": {of: "heap", load: metric(unknown, unknown, unknown)},
	} {
		in := &pluginapi.Snapshot{
			Owners: []uint32{0, 1, pluginapi.NoOwner}, Busy: []pluginapi.Busy{{Shard: 1, Target: 0}}, Load: c.load,
		}
		under := func(most uint64) *limits {
			return countLimits([]pluginapi.Term{
				{Kind: pluginapi.TermLimit, Of: "#shards", Nodes: []uint64{0, 0}},
				{Kind: pluginapi.TermLimit, Of: c.of, Hard: true, Shards: c.shards, Nodes: []uint64{most, most}},
			}, in)
		}
		for node, most := range c.needs {
			assert.Empty(t, under(most).exceeded(query{shard: 2}, node), name)
			assert.Equal(t, most == 0, under(most).lacksFigures(node), name)
			if most > 0 {
				assert.Equal(t, "Limit 2", under(most-1).exceeded(query{shard: 2}, node), name)
			}
		}
	}
}
