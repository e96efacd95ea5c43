package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Shards share a lease, and yet Extend and Suspend reach exactly those that they name.
func TestSharedLease(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{})
	both := []protocol.ShardEpoch{{Shard: 0, Epoch: 1}, {Shard: 1, Epoch: 1}}
	extend := func(shards []protocol.ShardEpoch, hours time.Duration) {
		w.Extend(shards, sharding.Instant(hours*time.Hour))
	}
	hours := func() []int64 {
		return []int64{w.shards.get(0).until() / int64(time.Hour), w.shards.get(1).until() / int64(time.Hour)}
	}
	w.Start(0, 1)
	w.Start(1, 1)
	extend(both, 2)
	first := w.shards.get(0).lease.Load()
	extend(both, 3)
	assert.Equal(t, []int64{3, 3}, hours())
	assert.Same(t, first, w.shards.get(0).lease.Load(), "a renewal touches no shard")

	extend(both[:1], 4)
	extend(both[1:], 5)
	assert.Equal(t, []int64{4, 5}, hours())

	extend(both, 6)
	w.Suspend(both[:1])
	assert.Equal(t, []int64{0, 6}, hours())
	extend(both, 7)
	assert.Equal(t, []int64{7, 7}, hours(), "a suspended shard goes on")

	w.Start(1, 1)
	assert.Equal(t, []int64{7, 0}, hours())
	extend(both, 8)
	assert.Equal(t, []int64{8, 8}, hours(), "so does one that was made anew")

	w.now.Store(int64(9 * time.Hour))
	extend(both, 10)
	assert.Equal(t, w.now.Load(), w.shards.get(0).since.Load(), "nobody was idle while the lease was away")
}
