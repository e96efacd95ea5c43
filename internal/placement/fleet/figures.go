package fleet

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Figures describes a whole type, for monitoring.
type Figures struct {
	Load      map[string]float64 // by metric, of all shards; absent while it is unknown
	LosesLoad bool               // a worker omits a declared metric, or its values are unusable

	Down     []sharding.ShardID // not served for over a lease, although a worker has them or has just failed to
	LongDown int                // likewise for longDown

	Preparing   int
	Stuck       int // shards whose last preparation has failed or timed out lately, and that have not started since
	Quarantined int
	Failing     int // other shards that have failed lately, and not run for long since
	// These count the names without an owner whose require matches none of the workers: those that have had no owner
	// since their last edit, and those that have lost it. Both are 0 if no worker may get any shard.
	UnmatchedByEdit, UnmatchedByLoss int
}

// Figures takes time in proportion to the shards.
func (f *Fleet) Figures(now sharding.Instant) Figures {
	v := Figures{Load: map[string]float64{}, Preparing: f.Preparing()}
	for _, name := range f.t.WorkerSettings().Metrics {
		if total, known := f.totalLoad(now, name); known {
			v.Load[name] = total
		}
	}
	for _, s := range f.sessions { // unordered: any will do
		v.LosesLoad = v.LosesLoad || s.losesLoad
	}
	for i, last := range f.shards.failures { // unordered: only counts
		switch {
		case !f.t.Wanted(i) || f.Quarantined(i):
		case f.isStuck(now, last):
			v.Stuck++
		case now.Sub(last.at) < failureMemory && !f.HasRunFor(now, i, healthGrace):
			v.Failing++
		}
	}
	for i := range uint32(len(f.shards.downSince)) {
		if f.isDownFor(now, i, f.lease()) {
			v.Down = append(v.Down, sharding.ShardID(i))
		}
		if f.isDownFor(now, i, max(longDown, f.timeout())) {
			v.LongDown++
		}
	}
	for _, i := range f.Isolated() {
		if f.Quarantined(i) {
			v.Quarantined++
		}
	}
	v.UnmatchedByEdit, v.UnmatchedByLoss = f.countUnmatched()
	return v
}

// longestPause returns how long it may take until a failed preparation is tried again. Moves avoid a worker on which
// they keep failing.
func (f *Fleet) longestPause(last failure) time.Duration {
	if s := f.sessions[f.t.Newest(last.worker)]; s != nil && s.health.startedAt < last.at {
		return 2 * maxPenalty
	}
	return 2 * maxBackoff
}

// totalLoad sums a metric for an autoscaler, which must not see less load because workers have died. So a shard keeps
// its last value, and one that never had any counts as the mean. That needs values for half of them, and a current one.
func (f *Fleet) totalLoad(now sharding.Instant, metric string) (total float64, known bool) {
	measured, wanted := 0, f.t.NumWanted()
	for i, l := range f.shards.metrics[metric] {
		if l.at != 0 && f.t.Wanted(uint32(i)) {
			total, measured, known = total+l.value, measured+1, known || l.known(now)
		}
	}
	return total * float64(wanted) / float64(max(measured, 1)), wanted == 0 || known && 2*measured >= wanted
}

func (f *Fleet) countUnmatched() (byEdit, byLoss int) {
	t := f.t
	matched := make([]bool, len(t.Classes()))
	for k := range matched {
		matched[k] = slices.ContainsFunc(t.Slots(), func(n uint32) bool {
			return t.Node(n).Eligible() && t.Node(n).InClass(k)
		})
	}
	for i := uint32(0); t.Named() && matched[0] && i < t.NumShards(); i++ {
		switch {
		case t.Owner(i) != 0 || !t.Wanted(i) || matched[t.ClassOf(i)]:
		case t.LastCause(i) == "" || t.LastCause(i) == protocol.CauseEdited:
			byEdit++
		default:
			byLoss++
		}
	}
	return byEdit, byLoss
}
