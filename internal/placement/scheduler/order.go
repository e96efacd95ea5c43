package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// If not all shards that need an owner can start in one call, the allocator decides which come first.

// slowStartRetry is the delay before a shard that waits for the figures of others is looked at again.
const slowStartRetry = 500 * time.Millisecond

// largestFirst orders shards by size, and cuts the list to those of at least half the size of the first. The others get
// later calls, so no strategy can let small shards take the room of a large one. It does that only where names declare
// their loads or a hard limit binds.
//
// Shards that are only tried again, although nothing has changed, come after the others, and share their calls.
func (a *allocator) largestFirst(shards []uint32) []uint32 {
	v := a.view
	isSized := v.Fleet != nil && (metadata.DeclarationsOf(v.Type).Names > 0 || v.constraints.HasLimits())
	if !isSized || len(shards) < 2 {
		return shards
	}
	isRetry := func(i uint32) bool { return a.pending[i].notBefore > a.pending[i].backoff }
	fresh := slices.DeleteFunc(slices.Clone(shards), isRetry)
	if len(fresh) > 0 && len(fresh) < len(shards) {
		a.next, shards = 0, fresh
	}
	sizes := v.relativeSizes(shards)
	slices.SortFunc(shards, func(i, j uint32) int {
		return cmp.Or(cmp.Compare(sizes[j], sizes[i]), cmp.Compare(i, j))
	})
	end := slices.IndexFunc(shards, func(i uint32) bool { return 2*sizes[i] < sizes[shards[0]] })
	if end < 0 || len(fresh) == 0 {
		return shards
	}
	a.next = 0
	return shards[:end]
}

// relativeSizes returns, by shard, the greatest share that each of some shards has of their sum for any metric. That
// is 0 for one without figures.
func (v *View) relativeSizes(shards []uint32) []float64 {
	v.Charge(len(shards), CostOfRecord)
	shares, figures := make([]float64, v.NumShards()), make([]float64, len(shards))
	for _, metric := range v.WorkerSettings().Metrics {
		total := 0.0
		for k, i := range shards {
			figures[k] = 0
			if size := v.Size(metric, i); size != protocol.NoFigure {
				figures[k] = size.Float()
			}
			total += figures[k]
		}
		for k, i := range shards {
			if figures[k] > 0 {
				shares[i] = max(shares[i], figures[k]/total)
			}
		}
	}
	return shares
}

// failedLast moves the shards that have failed to the end, or they could use up all starts.
func (a *allocator) failedLast(shards []uint32) {
	slices.SortStableFunc(shards, func(i, j uint32) int {
		return cmp.Compare(a.pending[i].backoff, a.pending[j].backoff)
	})
}

// withinStartRate cuts a list to the shards that worker.start_rate lets start now.
func (a *allocator) withinStartRate(shards []uint32) []uint32 {
	limit := a.starts.available()
	if len(shards) <= limit {
		return shards
	}
	a.failedLast(shards)
	return shards[:limit]
}

// withinSlowStart postpones the shards without figures that no worker would be allowed to start now. That spares the
// calls about them. All shards have one class.
func (a *allocator) withinSlowStart(shards []uint32) []uint32 {
	v := a.view
	if !v.constraints.HasLimits() || !slices.ContainsFunc(shards, v.constraints.IsUnmeasured) {
		return shards
	}
	starts := 0
	for _, who := range a.hosts.findHosts(v.constraints.InClass(v.ClassOf(shards[0]), v.Living())) {
		starts += v.constraints.UnmeasuredStarts(v.NodeOf(who).Slot)
	}
	a.failedLast(shards)
	var waiting []uint32
	shards = slices.DeleteFunc(shards, func(i uint32) bool {
		if !v.constraints.IsUnmeasured(i) {
			return false
		}
		starts--
		if starts < 0 {
			waiting = append(waiting, i)
		}
		return starts < 0
	})
	a.postpone(waiting, v.Now().Add(max(slowStartRetry, 50*ScanInterval(len(waiting)))))
	return shards
}

// retryAfter returns when to try again to allocate a shard that a verdict has refused.
func (v *View) retryAfter(verdict constraint.Verdict) sharding.Instant {
	if verdict.Kind == constraint.SlowStart {
		return v.Now().Add(slowStartRetry)
	}
	return v.nextInterval()
}
