package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

func costing(name, rule string, cost float64) protocol.NamedShard {
	declared := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(cost)}}
	return protocol.NamedShard{Name: name, Require: rule, Load: declared}
}

// Each running name reports 10.
func TestReadingsAreMeasuredDeclaredOrUnknown(t *testing.T) {
	r := newNamedRig(t, nil, "eu")
	const nowhere = "zone=mars"
	r.put(costing("more", "", 25), costing("less", "", 4), costing("waits", nowhere, 80),
		protocol.NamedShard{Name: "unknown", Require: nowhere}, costing("idle", nowhere, 0),
		costing("paused", nowhere, 999))
	require.Empty(t, r.edit(protocol.EditNames{Pause: []string{"paused"}}).Err)
	r.run(2 * workerLease)
	typ := r.m.state.Type("t")
	loads := WorkerLoadsOf(r.m, typ)
	cost := loads.Metrics[0]

	hottest, all := cost.Hottest(2)
	assert.Equal(t, []load.Reading{
		{Shard: 2, Figure: protocol.FigureOf(80), Declared: true}, {Shard: 0, Figure: protocol.FigureOf(10)},
	}, hottest)
	assert.Equal(t, load.Sum{Value: 100, Declared: 2, Unknown: 1}, all)
	hottest, _ = cost.Hottest(5)
	assert.Len(t, hottest, 3, "neither 0 nor an unknown load is hot")

	assert.Equal(t, []load.Sum{{Value: 20}}, loads.Sums(typ.Owner(0)))
	shards := []uint32{0, 1, 2, 3}
	assert.Equal(t, load.Sum{Value: 115, Declared: 2, Unknown: 1}, cost.SumUnder(&pluginapi.Term{}, shards))
	assert.Equal(t, load.Sum{Value: 10}, cost.SumUnder(&pluginapi.Term{Shards: []byte{0b10}}, shards))
}

// The coordinator waits for this on each request of a dashboard.
func BenchmarkHottestShards(b *testing.B) {
	r := newWorkerRig(b, sharding.MaxShards, func(s *protocol.WorkerSettings) {
		s.MaxNames, s.Metrics = sharding.MaxShards, []string{"cost"}
	})
	names := items("n", sharding.MaxShards, "")
	for k := range names {
		names[k] = costing(names[k].Name, "", float64(k)) // each displaces one of the hottest
	}
	r.put(names...)
	for b.Loop() {
		WorkerLoadsOf(r.m, r.m.state.Type("t")).Metrics[0].Hottest(5)
	}
}
