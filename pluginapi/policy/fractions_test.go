package policy

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/pluginapi"
)

// A limit is in the metric's own unit, whatever the scale of the input.
func TestALimitCountsScaledFigures(t *testing.T) {
	for name, c := range map[string]struct {
		most   uint64
		figure uint32
		scale  pluginapi.Scale
		starts int
	}{
		"0.4 each":       {2, 400_000, 1, 5},
		"1050.5 each":    {4200, 1_050_500_000, 1, 3},
		"1e12 each":      {7e12, 1e9, 1000 * pluginapi.WholeScale, 7},
		"no limit":       {math.MaxUint64, 4e9, 1, 12},
		"below one step": {999, 1, 1000 * pluginapi.WholeScale, 0},
	} {
		s := cluster([]uint64{100}, make([]uint32, 12))
		s.Owners = times(12, none)
		metric := metricX(make([]uint32, 12))
		metric.Scaled, metric.Scale = times(12, c.figure), c.scale
		s.Load.Metrics = []pluginapi.ShardMetric{metric}
		shards, starts := []uint32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}, 0
		for _, n := range newSearch(new(hardLimit(c.most)), s, shards...).allocate(shards).Nodes {
			if n != pluginapi.NoTarget {
				starts++
			}
		}
		assert.Equal(t, c.starts, starts, name)
	}
}
