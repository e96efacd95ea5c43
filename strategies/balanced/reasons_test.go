package balanced_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/pluginapi"
)

// A rebalance with nothing to do claims an even load only if there is one.
func TestTheReasonAdmitsLoadThatNoMoveCanSpread(t *testing.T) {
	const allNear = "near its share"
	settledReason := func(s *pluginapi.Snapshot) string {
		settle(t, s)
		return plan(t, s).Reason
	}
	assert.Contains(t, settledReason(even(cluster(4, 16), 1000, 1<<30)), allNear)

	hot := even(cluster(4, 16), 1000, 0)
	hot.Load.Rate[0] = 30_000
	assert.Contains(t, settledReason(hot), "alone exceeds any node's share of traffic")

	large := even(cluster(4, 16), 0, 1<<30)
	large.Load.Bytes[0] = 30 << 30
	assert.Contains(t, settledReason(large), "alone exceeds any node's share of bytes")

	oneEach := even(cluster(4, 4), 1000, 0)
	oneEach.Load.Rate[0] = 1030
	assert.Contains(t, settledReason(oneEach), allNear, "a shard within the tolerance")

	pinned := even(cluster(3, 90), 1000, 0)
	own(pinned, func(i int) int { return i / 70 })
	for shard := range uint32(50) {
		pinned.Pinned = append(pinned.Pinned, pluginapi.Pin{Shard: shard})
	}
	assert.Contains(t, settledReason(pinned), "pinned to n000")
}
