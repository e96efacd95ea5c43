package load

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const none = pluginapi.UnknownLoad

func players(values ...protocol.ShardValue) protocol.Metric {
	return protocol.Metric{Type: "t", Name: "players", Complete: true, Shards: values}
}

func (c *cluster) reportMetrics(from sharding.Member, metrics ...protocol.Metric) {
	c.Report(c.now, 0, from, &protocol.NodeLoad{Entities: new(uint64), Metrics: metrics}, 0)
}

// input has the nodes a and b.
func (c *cluster) input() *pluginapi.Snapshot {
	index := []uint32{pluginapi.NoOwner, 0, 1}
	in := &pluginapi.Snapshot{Nodes: make([]pluginapi.Node, 2)}
	for _, slot := range c.typ.Owners() {
		in.Owners = append(in.Owners, index[slot])
	}
	c.Fill(in, c.typ, []sharding.Member{a, b}, index, nil, unlimited)
	return in
}

func TestUnknownMetricIsNotZero(t *testing.T) {
	c := newCluster(t)
	assert.Nil(t, c.input().Load.Metrics, "a type without metrics")
	c.reportMetrics(a, protocol.Metric{Type: "t", Name: "players"})
	assert.Empty(t, c.input().Nodes[1].Metrics, "b has no shard, and the metric has not been polled")
	c.grant(1, b)
	c.reportMetrics(a, players(protocol.ShardValue{Value: 7}, protocol.ShardValue{Shard: 1, Value: 9},
		protocol.ShardValue{Shard: 2}), protocol.Metric{Type: "t", Name: "heap", OfNode: true, Node: new(uint64(5))})
	in := c.input()
	assert.Equal(t, []pluginapi.ShardMetric{{Name: "players", Values: []uint32{7, none}}}, in.Load.Metrics)
	assert.Equal(t, []pluginapi.NodeMetric{{Name: "players", Value: 7}, {Name: "heap", Value: 5}}, in.Nodes[0].Metrics)
	assert.Empty(t, in.Nodes[1].Metrics)

	c.reportMetrics(b, players())
	c.reportMetrics(a, protocol.Metric{Type: "t", Name: "players"})
	assert.Equal(t, []uint32{none, 0}, c.input().Load.Metric("players"))

	c.now = c.now.Add(columnExpiry + time.Second)
	c.reportMetrics(a)
	assert.Nil(t, c.input().Load.Metrics, "no node declares it any more")

	for i := range 2 * maxColumns {
		c.reportMetrics(a, protocol.Metric{Type: "t", Name: fmt.Sprint(i)}, protocol.Metric{Type: "u"})
	}
	assert.Len(t, c.input().Load.Metrics, maxColumns)
}

func TestMetricOutlastsItsOwnerAndTheLeader(t *testing.T) {
	c := newCluster(t)
	c.reportMetrics(a, players(protocol.ShardValue{Value: 7}))
	backup := c.Backup(a)
	c.NewTerm()
	c.apply(protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: a}})
	c.Restore(c.now, backup)
	c.grant(0, b)
	assert.Equal(t, []protocol.ShardValue{{Value: 7}}, c.MetricsOf(c.typ, 0)[0].Shards, "for the next owner")
	c.reportMetrics(b, players())
	assert.Equal(t, pluginapi.Known(7), c.input().Nodes[1].Metric("players"), "it has not inherited the value yet")
	c.now = c.now.Add(CarryFor)
	c.reportMetrics(b, players())
	c.Restore(c.now, backup)
	assert.Equal(t, pluginapi.Known(0), c.input().Nodes[1].Metric("players"))
}

func TestSplitHalvesMetrics(t *testing.T) {
	c := newCluster(t)
	c.grant(1, a)
	c.reportMetrics(a, players(protocol.ShardValue{Value: 7}), protocol.Metric{Type: "t", Name: "lost"})
	c.Split(c.typ, 0, 1)
	halves, _ := c.input().Load.Scaled("players")
	assert.Equal(t, []uint32{3_500_000, 3_500_000}, halves)
	assert.Equal(t, []uint32{none, none}, c.input().Load.Metric("lost"))
}

func TestWaitingShardKeepsItsMetrics(t *testing.T) {
	c := newCluster(t)
	c.Restore(c.now, &protocol.LoadBackup{Metrics: []protocol.Metric{players(protocol.ShardValue{Shard: 1, Value: 9})}})
	c.now = c.now.Add(time.Hour)
	c.reportMetrics(a)
	assert.Equal(t, []uint32{none, 9}, c.input().Load.Metric("players"))
}

func unlimited(string) (bool, protocol.Figure) { return false, protocol.MaxFigure }
