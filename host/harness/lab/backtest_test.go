package lab

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestABacktestPricesEveryMove(t *testing.T) {
	four := func() *Cluster { return NewCluster(2, 4).AllOn("a") }
	for want, c := range map[float64]*Cluster{
		0.25:  four(),
		0.625: four().Metric("connections", 1).Metric("connections", 5, 0),
		0.5:   four().Bytes(1).Bytes(3, 0),
		0.125: four().Bytes(9).Standby("b", 0).Metric("connections", 7).Metric("connections", 3, 0),
	} {
		s, err := c.Snapshot()
		require.NoError(t, err)
		assert.Equal(t, want, priceOf(s, []Move{{Shard: 0, To: "b"}}))
	}
}
