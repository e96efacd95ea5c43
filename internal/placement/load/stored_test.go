package load

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

func (c *cluster) store() {
	e := c.Unstored(c.now, c.typ, "players")
	require.NotNil(c.t, e)
	c.apply(protocol.Entry{Kind: protocol.KindStoreFigures, StoreFigures: e})
	assert.Nil(c.t, c.Unstored(c.now, c.typ, "players"))
}

func TestStoredMetricOfANodeLastsWhileItIsMeasured(t *testing.T) {
	c := newCluster(t)
	c.reportMetrics(a, players(protocol.ShardValue{Value: 8}))
	c.store()
	c.NewTerm()
	c.Recall(c.now, c.typ)
	c.now = c.now.Add(2 * columnExpiry)
	c.reportMetrics(a, protocol.Metric{Type: "t", Name: "players"})
	assert.Equal(t, []uint32{8, none}, c.input().Load.Metric("players"), "the owner has no value yet")

	c.grant(1, a)
	c.Split(c.typ, 0, 1)
	c.store()
	assert.Equal(t, metadata.Figures{4_000_000, 4_000_000}, metadata.StoredFigures(c.typ, "players"))

	backup := c.Backup(a)
	c.ForgetMetrics(c.typ, 1)
	c.store()
	c.Restore(c.now, backup)
	assert.Equal(t, []uint32{4, none}, c.input().Load.Metric("players"), "a peer's backup is older than the log")

	c.now = c.now.Add(columnExpiry + time.Second)
	c.reportMetrics(a)
	c.store()
	assert.Empty(t, metadata.StoredMetrics(c.typ), "no node declares it any more")
}
