package fleet

import (
	"cmp"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// Status describes a worker to an operator.
type Status struct {
	Member sharding.Member
	Info   protocol.NodeInfo // HTTP is its address
	State  workerapi.State
	// Overdue says that it has missed a renewal, and Established that it has renewed for a whole lease.
	Overdue, Established bool
	Forbidden            bool   // by the rule require
	Drained              bool   // by an operator, who can undo that
	Leaving              bool   // its process is ending, or has been replaced
	Unhealthy            string // the reason, or ""; see workerapi.Redact
	Warning              string // what is wrong with its load, or that it is the spare, or ""
	LastCallMS           int64  // how long ago
	LeaseMS              int64

	Shards    int               // that it owns
	Starting  int               // those of them that it has not reported as running
	Stopping  int               // those of them that are moving or fenced
	Preparing int               // further ones, which it loads before it gets them
	Metrics   map[string]uint64 // the sums of its shards' averages; a metric is absent while one of those is unknown
	// Measured is Metrics before the rounding.
	Measured map[string]float64
}

// Workers describes all workers, in order.
func (f *Fleet) Workers(now sharding.Instant) []Status {
	t := f.t
	all := make([]Status, 0, len(t.Slots()))
	for _, n := range t.Slots() {
		s, reg := f.sessions[n], t.Cluster().Registration(n)
		w := Status{
			Member: s.member, Info: reg.Info, State: f.stateOf(n, s), Overdue: s.overdue,
			Established: s.established(), Forbidden: t.Node(n).Forbidden, Warning: s.warning,
			LastCallMS: now.Sub(s.calledAt).Milliseconds(), LeaseMS: s.lease.Milliseconds(),
		}
		w.Leaving = s.leaving || s.replaced || reg.Ends
		w.Drained = w.State == workerapi.Draining && !w.Leaving && !t.Node(n).DrainsByRule
		if len(reg.Conditions) > 0 {
			w.Unhealthy = cmp.Or(s.health.cause, s.health.reason(now), reg.Conditions[0].Message)
		}
		f.describeShards(now, n, &w)
		all = append(all, w)
	}
	return all
}

func (f *Fleet) describeShards(now sharding.Instant, n uint32, w *Status) {
	t := f.t
	var owned []uint32
	for _, i := range t.ShardsOf(n) {
		if t.Owner(i) != n {
			if t.IsCopying(i) {
				w.Preparing++
			}
			continue
		}
		owned = append(owned, i)
		if t.State(i) != protocol.Homed {
			w.Stopping++
		} else if !f.Served(i) {
			w.Starting++
		}
	}
	w.Shards, w.Metrics = len(owned), map[string]uint64{}
	if len(t.WorkerSettings().Metrics) > 0 {
		w.Measured = map[string]float64{}
	}
	for _, name := range t.WorkerSettings().Metrics {
		levels, sum := f.shards.metrics[name], 0.0
		known := levels != nil
		for k := 0; known && k < len(owned); k++ {
			known, sum = levels[owned[k]].known(now), sum+levels[owned[k]].value
		}
		if known {
			w.Metrics[name] = uint64(sum + 0.5)
			w.Measured[name] = protocol.RoundSum(sum)
		}
	}
}
