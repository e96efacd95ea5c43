package decision_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
)

const gib = 1 << 30

// copies counts the copies of a shard that may begin at once, up to 1000.
func copies(b *decision.CopyBudget, now time.Duration, shard uint32) (n int) {
	for n < 1000 && b.Take(now, shard) == 0 {
		n++
	}
	return n
}

func TestCopyBudgetAllowsAPartOfTheStateAnHour(t *testing.T) {
	var b decision.CopyBudget
	assert.Equal(t, 1000, copies(&b, 0, 0), "the zero value")
	sizes := slices.Repeat([]uint64{gib}, 40)
	sizes[1] = pluginapi.UnknownBytes
	b.Measure(0, 50, sizes)
	assert.Equal(t, 20, copies(&b, 0, 0))
	assert.Equal(t, 5, copies(&b, 15*time.Minute, 1), "an unknown size counts as the mean")
	assert.Equal(t, 20, copies(&b, 100*time.Hour, 0), "no more than an hour's allowance is saved up")
	b.Measure(100*time.Hour, 0, sizes)
	assert.Equal(t, 1000, copies(&b, 100*time.Hour, 0), "no limit")
}

func TestShardLargerThanTheCopyBudgetMoves(t *testing.T) {
	var b decision.CopyBudget
	b.Measure(0, 25, []uint64{3 * gib, gib, 0})
	assert.Zero(t, b.Take(0, 0))
	wait := b.Take(0, 1)
	assert.InDelta(t, 2*time.Hour, wait, float64(time.Second))
	assert.Zero(t, b.Take(0, 2), "an empty shard")
	assert.Positive(t, b.Take(wait-time.Second, 0))
	assert.Zero(t, b.Take(wait+time.Second, 0))
}

func TestSmallTypeHasAMinimumCopyBudget(t *testing.T) {
	var b decision.CopyBudget
	b.Measure(0, decision.DefaultCopyBudget, []uint64{1 << 20})
	assert.Equal(t, 256, copies(&b, 0, 0))
}
