package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Sweep and Measure, which are called several times a second, look at none of the shards without entities; and what a
// shard did is measured although its entities have ended since.
func TestEmptyShardsAreNotLookedAt(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{PassivateAfter: time.Minute})
	for i := range sharding.ShardID(1000) {
		w.start(i, 1)
	}
	assert.Empty(t, w.lived.all())
	assert.Empty(t, w.Measure())

	w.value(t, w.send(7, 1, "a", msg{Add: 1}))
	w.value(t, w.send(7, 1, "a", msg{Add: 1}))
	w.value(t, w.send(3, 1, "b", msg{Add: 1}))
	assert.Len(t, w.lived.all(), 2)
	assert.Equal(t, []Measured{{Shard: 3, Entities: 1, Started: 1}, {Shard: 7, Entities: 1, Started: 2}}, w.Measure())
	assert.Equal(t, []Measured{{Shard: 3, Entities: 1}, {Shard: 7, Entities: 1}}, w.Measure())

	w.value(t, w.send(3, 1, "b", msg{Do: "stop"}))
	eventually(t, func() bool { return w.Live() == 1 })
	assert.Equal(t, []Measured{{Shard: 3, Started: 1}, {Shard: 7, Entities: 1}}, w.Measure())
	assert.Equal(t, []Measured{{Shard: 7, Entities: 1}}, w.Measure())

	w.Kill(7, 1)
	assert.Empty(t, w.Measure())
	assert.Empty(t, w.lived.all())
	w.value(t, w.send(3, 1, "b", msg{Add: 1}))
	assert.Equal(t, []Measured{{Shard: 3, Entities: 1, Started: 1}}, w.Measure(), "only what is new counts")
}

// One extension a second or two for 100 000 shards: no lock and no allocation for each of them.
func BenchmarkExtend100kEmptyShards(b *testing.B) {
	w := newWorld(b, sharding.Options[msg, int]{})
	all := make([]protocol.ShardEpoch, sharding.MaxShards)
	for i := range all {
		all[i] = protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: 1}
		w.Start(all[i].Shard, 1)
	}
	for b.Loop() {
		w.Extend(all, sharding.Instant(w.now.Load()).Add(time.Hour))
	}
}

// A failover extends each shard that it starts, so an extension must not visit the others.
func TestExtendVisitsOnlyWaitingShards(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{PassivateAfter: time.Minute})
	w.start(1, 1)
	w.value(t, w.send(1, 1, "a", msg{Add: 1}))
	busy := w.find(1, 1)
	busy.mu.Lock() // a visit would wait for this
	defer busy.mu.Unlock()
	w.start(2, 1)
	assert.Equal(t, "1", w.value(t, w.send(2, 1, "b", msg{Add: 1})))
}
