package host_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
)

// A call gets the fuel that its record states. The input says so too if that is at least 100 million.
func TestOnlyTheDefaultFuelGrowsWithTheInput(t *testing.T) {
	for _, c := range []struct {
		fuel                 int64
		nodes, shards, asked int
		want                 int64
		told                 uint64
	}{
		{0, 10, 1000, 0, 52_000_000, 0},
		{0, 10, 1000, 1000, 52_600_000, 0},
		{0, 1000, 1000, 0, 200_500_000, 200_500_000},
		{0, 1000, 500_000, 0, 400_000_000, 400_000_000},
		{host.DefaultFuel, 1000, 1000, 0, 50_000_000, 0},
	} {
		s := load(t, host.Compiler, fixture(t, "attack/loop"), host.Limits{Fuel: c.fuel})
		op, shards := pluginapi.OpRebalance, make([]uint32, c.asked)
		if c.asked > 0 {
			op = pluginapi.OpAllocate
		}
		rec := s.Call(t.Context(), op, cluster(c.nodes, c.shards), shards, 0).Record
		assert.Equal(t, c.want, rec.FuelLimit, "%+v", c)
		if c.asked > 0 {
			assert.Equal(t, host.VerdictFuel, rec.Verdict)
		}
		in, err := pluginapi.DecodeInput(rec.Input)
		require.NoError(t, err)
		assert.Equal(t, c.told, in.Snapshot.Fuel, "%+v", c)
	}
}
