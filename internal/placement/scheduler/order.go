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
	sizes := v.sortBySize(shards)
	end := slices.IndexFunc(sizes, func(size float64) bool { return 2*size < sizes[0] })
	if end < 0 || len(fresh) == 0 {
		return shards
	}
	a.next = 0
	return shards[:end]
}

// sortBySize puts the largest shards first, and returns their sizes in that order. A size is the greatest share that a
// shard has of their sum for any metric, or 0 if it has no figures.
func (v *View) sortBySize(shards []uint32) (sizes []float64) {
	type sized struct {
		shard uint32
		size  float64
	}
	v.Charge(len(shards), CostOfRecord)
	list, figures := make([]sized, len(shards)), make([]float64, len(shards))
	for k, i := range shards {
		list[k].shard = i
	}
	for _, metric := range v.WorkerSettings().Metrics {
		total := 0.0
		for k, i := range shards {
			figures[k] = 0
			if figure := v.Size(metric, i); figure != protocol.NoFigure {
				figures[k] = figure.Float()
			}
			total += figures[k]
		}
		for k := 0; total > 0 && k < len(list); k++ {
			list[k].size = max(list[k].size, figures[k]/total)
		}
	}
	slices.SortFunc(list, func(a, b sized) int {
		return cmp.Or(cmp.Compare(b.size, a.size), cmp.Compare(a.shard, b.shard))
	})
	for k, one := range list {
		shards[k], figures[k] = one.shard, one.size
	}
	return figures
}

// withinStartRate cuts a list to the shards that worker.start_rate lets start now. Those that have failed come last, or
// they could use up all starts.
func (a *allocator) withinStartRate(shards []uint32) []uint32 {
	limit := a.starts.available()
	if len(shards) <= limit {
		return shards
	}
	slices.SortStableFunc(shards, func(i, j uint32) int {
		return cmp.Compare(a.pending[i].backoff, a.pending[j].backoff)
	})
	return shards[:limit]
}

// withinSlowStart postpones the shards without figures that no worker would be allowed to start now. That spares the
// calls about them. They take turns, so that one which the strategy declines holds up no other. All have one class.
func (a *allocator) withinSlowStart(shards []uint32) []uint32 {
	v := a.view
	if !v.constraints.HasLimits() || !slices.ContainsFunc(shards, v.constraints.IsUnmeasured) {
		return shards
	}
	slices.SortStableFunc(shards, func(i, j uint32) int {
		x, y := a.pending[i], a.pending[j]
		return cmp.Or(cmp.Compare(x.offeredAt, y.offeredAt), cmp.Compare(x.backoff, y.backoff))
	})
	starts := map[constraint.RuleSet]int{}
	var offered, waiting []uint32
	for _, i := range shards {
		if !v.constraints.IsUnmeasured(i) {
			offered = append(offered, i)
			continue
		}
		rules := v.constraints.Policy.RulesOf(i)
		if _, known := starts[rules]; !known {
			starts[rules] = a.slowStartsFor(i)
		}
		if starts[rules] == 0 {
			waiting = append(waiting, i)
			continue
		}
		p := a.pending[i]
		p.offeredAt = v.Now()
		a.pending[i], offered = p, append(offered, i)
		starts[rules]--
	}
	a.postpone(waiting, v.Now().Add(max(slowStartRetry, 50*ScanInterval(len(waiting)))))
	return offered
}

// slowStartsFor returns how many shards without figures, and with the rules of this one, may start now. If no worker
// may take them, all are offered, so that they wait like any shard that the strategy declines.
func (a *allocator) slowStartsFor(i uint32) (starts int) {
	v := a.view
	workers, _ := v.constraints.Select(i, a.hosts.findHosts(v.Living()))
	if len(workers) == 0 {
		return sharding.MaxShards
	}
	for _, who := range workers {
		starts += v.constraints.UnmeasuredStarts(v.NodeOf(who).Slot)
	}
	return starts
}

// retryAfter returns when to try again to allocate a shard that a verdict has refused.
func (v *View) retryAfter(verdict constraint.Verdict) sharding.Instant {
	if verdict.Kind == constraint.SlowStart {
		return v.Now().Add(slowStartRetry)
	}
	return v.nextInterval()
}
