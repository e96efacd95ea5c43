package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// newLoadRig returns a worker that has just started a shard for each of some values of the metric "cost".
func newLoadRig(t *testing.T, values []float64) (*workerRig, *testWorker) {
	r := newWorkerRig(t, uint32(len(values)), func(s *protocol.WorkerSettings) { s.Metrics = []string{"cost"} })
	w := r.add("")
	r.until(func() bool { return len(w.call.Running) == len(values) })
	w.load = func(shard uint32) float64 { return values[shard] }
	return r, w
}

func TestShardWithoutAValueIsNotMeasured(t *testing.T) {
	r, w := newLoadRig(t, []float64{0, 0, 7})
	cost := func() []uint32 { return r.m.StrategyInput("t").Load.Metric("cost") }
	w.call.Unmeasured = map[string][]uint32{"cost": {0}}
	r.run(workerLease)
	assert.Equal(t, []uint32{pluginapi.UnknownLoad, 0, 7}, cost())
	assert.Empty(t, w.reply.Detail)

	r.run(5 * time.Minute)
	assert.Equal(t, []uint32{pluginapi.UnknownLoad, 0, 7}, cost())
	assert.Contains(t, w.reply.Detail, `"cost"`)

	w.call.Unmeasured = map[string][]uint32{"cost": {}}
	r.run(workerLease)
	assert.Equal(t, []uint32{0, 0, 7}, cost())
	assert.Empty(t, w.reply.Detail)
}

func TestZeroThatMayBeNoMeasurementCountsAfterAWhile(t *testing.T) {
	r, w := newLoadRig(t, []float64{0, 7})
	cost := func() []uint32 { return r.m.StrategyInput("t").Load.Metric("cost") }
	r.run(25 * time.Second)
	assert.Equal(t, []uint32{pluginapi.UnknownLoad, 7}, cost())
	r.run(15 * time.Second)
	assert.Equal(t, []uint32{0, 7}, cost())
	assert.Empty(t, w.reply.Detail)
}

func TestFractionsAndLargeLoadsReachTheInput(t *testing.T) {
	for name, c := range map[string]struct {
		values        []float64
		whole, scaled []uint32
		scale         pluginapi.Scale
	}{
		"fractions": {[]float64{0.4, 0.00002}, []uint32{0, 0}, []uint32{400_000, 20}, 1},
		"whole":     {[]float64{4200, 1}, []uint32{4200, 1}, []uint32{4200, 1}, pluginapi.WholeScale},
		"both":      {[]float64{5000.5, 0.000011}, []uint32{5001, 0}, []uint32{500_050_000, 2}, 10},
		"large": {
			[]float64{protocol.MaxLoad, 1e12}, []uint32{pluginapi.UnknownLoad - 1, pluginapi.UnknownLoad - 1},
			[]uint32{1e13 / 4096, 1e12 / 4096}, 4096 * pluginapi.WholeScale,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, w := newLoadRig(t, c.values)
			r.run(time.Minute)
			load := r.m.StrategyInput("t").Load
			scaled, scale := load.Scaled("cost")
			assert.Equal(t, c.whole, load.Metric("cost"))
			assert.Equal(t, c.scaled, scaled)
			assert.Equal(t, c.scale, scale)
			assert.Empty(t, w.reply.Detail)
		})
	}
}
