package load

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

var (
	a = sharding.Member{Node: "a", Incarnation: sharding.Incarnation{1}}
	b = sharding.Member{Node: "b", Incarnation: sharding.Incarnation{1}}

	busy = protocol.ShardLoad{Type: "t", Bytes: 901, Traffic: protocol.Traffic{Fast: 90, Slow: 80, Work: 70, Span: 60}}
)

// cluster has a type with two shards. Node a owns shard 0, and has reported it as busy.
type cluster struct {
	*Table
	t   *testing.T
	typ *metadata.Type
	now sharding.Instant
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{Table: NewTable(metadata.NewState(metadata.Mutations{})), t: t, now: sharding.Instant(time.Hour)}
	c.apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: protocol.Version,
	}})
	for _, who := range []sharding.Member{a, b} {
		c.apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: who, Info: protocol.NodeInfo{MaxWire: protocol.Version},
			Regions: []protocol.RegionInfo{{Type: "t", NumShards: 2, Hosts: true}},
		}})
	}
	c.typ = c.state.Type("t")
	c.grant(0, a)
	c.report(a, 0, busy)
	return c
}

func (c *cluster) apply(e protocol.Entry) {
	e.Now = time.Duration(c.now).Milliseconds()
	r := c.state.Apply(c.state.Index()+1, 0, &e)
	require.Empty(c.t, r.Code, r.Detail)
	c.Applied(c.now, protocol.Version, r.Touched)
}

func (c *cluster) grant(i uint32, to sharding.Member) {
	c.apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
		Type: "t", Homes: []protocol.Home{{Shard: sharding.ShardID(i), Epoch: c.typ.Epoch(i), Owner: to}},
	}})
}

func (c *cluster) report(from sharding.Member, minInterval time.Duration, shards ...protocol.ShardLoad) {
	c.Report(c.now, 0, from, &protocol.NodeLoad{Entities: new(uint64), Shards: shards}, minInterval)
}

func TestLoadOutlastsItsOwner(t *testing.T) {
	c := newCluster(t)
	c.apply(protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: a}})
	c.Forget(a)
	assert.Nil(t, c.Node(a))
	c.grant(0, b)
	assert.Equal(t, &busy, c.History(c.typ, 0))
	rateOfB := func() pluginapi.Figure {
		c.report(b, 0)
		in := &pluginapi.Snapshot{Nodes: make([]pluginapi.Node, 1)}
		c.Fill(in, c.typ, []sharding.Member{b}, []uint32{pluginapi.NoOwner, pluginapi.NoOwner, 0}, nil, unlimited)
		return in.Nodes[0].Load.RateSlow
	}
	assert.Equal(t, pluginapi.Known(80), rateOfB(), "it has not measured the shard yet")
	c.now = c.now.Add(CarryFor)
	assert.Equal(t, pluginapi.Known(0), rateOfB())
}

func TestReportsThatDoNotCount(t *testing.T) {
	c := newCluster(t)
	c.report(b, 0, protocol.ShardLoad{Type: "t"}, protocol.ShardLoad{Type: "t", Shard: 2},
		protocol.ShardLoad{Type: "u"})
	c.report(a, time.Second)
	assert.Equal(t, &busy, c.History(c.typ, 0), "one is not the owner's, and the other came too soon")
	assert.Empty(t, c.Node(a).Shards, "the node's own report is the latest")
}

func TestNewLeaderHasAgesAndTheBackup(t *testing.T) {
	c := newCluster(t)
	c.now = c.now.Add(time.Minute)
	c.grant(1, b)
	assert.Nil(t, c.Backup(b))
	backup := c.Backup(a)
	c.NewTerm()
	assert.Nil(t, c.History(c.typ, 0))
	c.Restore(c.now, backup)
	assert.Equal(t, Shard{Fast: 90, Slow: 80, Work: 70, Bytes: 901, Age: 60}, c.Shard(c.typ, 0))
	c.report(a, 0)
	c.Restore(c.now, backup)
	assert.Zero(t, c.Shard(c.typ, 0).Slow, "a report goes before a backup")
}

func TestSplitKeepsTheTotal(t *testing.T) {
	c := newCluster(t)
	c.grant(1, a)
	c.Split(c.typ, 0, 1)
	assert.Equal(t, Shard{Fast: 45, Slow: 40, Work: 35, Bytes: 450}, c.Shard(c.typ, 1))
	assert.Equal(t, loadTotal{fast: 90, slow: 80, work: 70, bytes: 901}, c.totals[c.state.SlotOf(a)])
}
