package loadmeter

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// metricsRig has one metric, and the shards that are in epochs.
type metricsRig struct {
	Metrics
	epochs map[sharding.ShardID]sharding.Epoch
	now    sharding.Instant
}

type values = map[sharding.ShardID]float64

func newMetricsRig() *metricsRig {
	return &metricsRig{epochs: map[sharding.ShardID]sharding.Epoch{0: 1}, now: sharding.Instant(time.Hour)}
}

func (r *metricsRig) here(id sharding.ShardID) *Generation {
	if r.epochs[id] == 0 {
		return nil
	}
	return &Generation{Epoch: r.epochs[id]}
}

// run adds a reading each second, and returns what is reported then.
func (r *metricsRig) run(d time.Duration, shards values) (got values, complete bool) {
	var m protocol.Metric
	for range d / time.Second {
		r.now = r.now.Add(time.Second)
		r.Add(Reading{Name: "m", Shards: shards}, r.here, r.now)
		m = r.Report("t", r.here, r.now)[0]
	}
	got = values{}
	for _, s := range m.Shards {
		got[s.Shard] = float64(s.Value)
	}
	return got, m.Complete
}

func inherited(name string, shard sharding.ShardID, v uint32) []protocol.Metric {
	return []protocol.Metric{{Type: "t", Name: name, Shards: []protocol.ShardValue{{Shard: shard, Value: v}}}}
}

func TestMetricIsAveragedAndThenUnknown(t *testing.T) {
	r := newMetricsRig()
	got, _ := r.run(5*time.Minute, values{0: 100, 1: 7})
	assert.Equal(t, values{0: 100}, got, "shard 1 is elsewhere")
	got, _ = r.run(time.Minute, values{0: 200})
	assert.InDelta(t, 163, got[0], 1)

	last, complete := r.run(StaleAfter-time.Second, nil)
	assert.True(t, complete)
	assert.Equal(t, got, last)
	last, complete = r.run(time.Second, nil)
	assert.False(t, complete)
	assert.Empty(t, last)

	got, _ = r.run(time.Second, values{})
	assert.InDelta(t, 160, got[0], 2, "the average goes on")
	got, complete = r.run(25*time.Minute, values{}) // until it is below a millionth
	assert.True(t, complete)
	assert.Empty(t, got)
}

func TestInheritedMetricIsHeld(t *testing.T) {
	r := newMetricsRig()
	r.Inherit(2, inherited("m", 1, 600), r.now)
	r.run(time.Second, values{})
	r.epochs[1] = 2
	r.Inherit(1, inherited("m", 1, 1), r.now)
	r.Inherit(2, inherited("m", 1, 2), r.now)
	got, _ := r.run(HoldFor-2*time.Second, values{1: 9000})
	assert.Equal(t, values{1: 600}, got)
	got, _ = r.run(time.Second, values{})
	assert.Equal(t, values{1: 590}, got)

	r.Inherit(3, inherited("m", 1, 5), r.now)
	r.epochs[1] = 3
	r.run(time.Second, values{})
	delete(r.epochs, 1)
	got, _ = r.run(time.Second, values{})
	assert.Empty(t, got, "it has left again")
}

func TestUndeclaredMetricEndsWithItsHold(t *testing.T) {
	r := newMetricsRig()
	r.Inherit(1, inherited("old", 0, 5), r.now)
	assert.Equal(t, inherited("old", 0, 5), r.Report("t", r.here, r.now))
	assert.Empty(t, r.Report("t", r.here, r.now.Add(HoldFor)))
}

func TestAverageBeginsAgainAfterALongGap(t *testing.T) {
	r := newMetricsRig()
	r.run(5*time.Minute, values{0: 100})
	r.run(longestWindow+time.Second, nil)
	got, _ := r.run(time.Second, values{0: 900})
	assert.Equal(t, values{0: 900}, got)
}
