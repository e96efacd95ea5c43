package decision

import (
	"math"
	"time"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// DefaultCopyBudget is the part of a type's state, in per cent, that its strategy may copy in an hour.
	DefaultCopyBudget = 100
	// minBudgetState is the size that a smaller type counts as, because its copies cost little.
	minBudgetState = 256 << 20
)

// CopyBudget limits the bytes that the strategy of one type copies. It is a token bucket that holds an hour's
// allowance and starts full. A copy may begin while anything is left, and may overdraw the bucket, so no shard is too
// large to move; later copies wait until the debt is repaid.
//
// Call Measure with the input of each rebalance, and Take for each move to a node without an in-sync replica. The zero
// value has no limit. A copy of the value is independent, and can try a plan out.
type CopyBudget struct {
	allowance float64 // bytes an hour; 0: no limit
	spent     float64
	at        time.Duration // when spent was last brought up to date

	sizes []uint64
	mean  uint64 // stands for an unknown size
}

// Measure sets the allowance to a percentage of the shards' total size; 0 lifts the limit. It keeps sizes, which is
// the column Bytes of a snapshot. now is the time since any fixed instant.
func (b *CopyBudget) Measure(now time.Duration, percent int, sizes []uint64) {
	b.refill(now)
	var total, known float64
	for _, size := range sizes {
		if size != pluginapi.UnknownBytes {
			total, known = total+float64(size), known+1
		}
	}
	mean := total / max(known, 1)
	b.sizes, b.mean = sizes, uint64(min(mean, math.MaxInt64))
	b.allowance = max(mean*float64(len(sizes)), minBudgetState) * float64(percent) / 100
}

// Take charges the copy of a shard, and returns 0. If the budget is used up, it charges nothing, and returns the time
// until the next copy may begin.
func (b *CopyBudget) Take(now time.Duration, shard uint32) (wait time.Duration) {
	if b.allowance <= 0 || int(shard) >= len(b.sizes) || b.sizes[shard] == 0 {
		return 0
	}
	if b.refill(now); b.spent >= b.allowance {
		const longest = 1e6 // hours, within the range of a Duration
		return time.Duration(min((b.spent-b.allowance)/b.allowance, longest)*float64(time.Hour)) + 1
	}
	b.spent += b.size(shard)
	return 0
}

// Refund returns the charge for a copy that was aborted, less the bytes that it may have sent.
func (b *CopyBudget) Refund(now time.Duration, shard uint32, sent float64) {
	if int(shard) < len(b.sizes) {
		b.refill(now)
		b.spent = max(b.spent-max(b.size(shard)-sent, 0), 0)
	}
}

func (b *CopyBudget) size(shard uint32) float64 {
	if b.sizes[shard] == pluginapi.UnknownBytes {
		return float64(b.mean)
	}
	return float64(b.sizes[shard])
}

func (b *CopyBudget) refill(now time.Duration) {
	if now > b.at {
		b.spent, b.at = max(b.spent-float64(b.allowance*(now-b.at).Hours()), 0), now
	}
}
