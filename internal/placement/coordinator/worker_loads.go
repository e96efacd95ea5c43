package coordinator

import (
	"math"
	"slices"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/pluginapi"
)

const (
	// limitOfShards is what a limit on the number of shards has in place of a metric.
	limitOfShards = "#shards"
	// maxShownLimits is how many limits a policy has at most. A module with its own terms could state more.
	maxShownLimits = 4
)

// WorkerLoads shows operators the figures of a worker type. It is valid until the machine's next step.
type WorkerLoads struct {
	Metrics []load.Readings // in the order of load.metrics

	t   *metadata.Type
	run *run // nil until this server leads the type
}

// WorkerLoadsOf takes constant time. The result is empty unless the type is a worker type.
func WorkerLoadsOf(m *Machine, t *metadata.Type) WorkerLoads {
	if !t.HasWorkers() {
		return WorkerLoads{t: t}
	}
	return WorkerLoads{Metrics: m.loads.Readings(t), t: t, run: m.runs[t.Name()]}
}

// Sums returns the load of the shards that a worker owns, for each of the Metrics.
func (w WorkerLoads) Sums(slot uint32) (sums []load.Sum) {
	if len(w.Metrics) == 0 {
		return nil
	}
	owned := slices.DeleteFunc(w.t.ShardsOf(slot), func(i uint32) bool { return w.t.Owner(i) != slot })
	for k := range w.Metrics {
		sums = append(sums, w.Metrics[k].Sum(owned))
	}
	return sums
}

// HardLimit is what a worker holds of one hard limit.
type HardLimit struct {
	Of   string   // a metric, or "#shards"
	Used load.Sum // with the shards that are on their way to it
	Most uint64
}

// HardLimits returns those on the metrics and the number of a worker's shards.
func (w WorkerLoads) HardLimits(slot uint32) (limits []HardLimit) {
	if w.run == nil {
		return nil
	}
	for term, most := range w.run.scheduler.Constraints().HardLimitsOf(w.t.Cluster().MemberAt(slot)) {
		used, counted := w.usedOf(term, slot)
		if counted && most != math.MaxUint64 && len(limits) < maxShownLimits {
			limits = append(limits, HardLimit{Of: term.Of, Used: used, Most: most})
		}
	}
	return limits
}

// usedOf reports false for a limit on something that workers do not report.
func (w WorkerLoads) usedOf(limit *pluginapi.Term, slot uint32) (used load.Sum, counted bool) {
	shards := w.t.ShardsOf(slot)
	if limit.Of == limitOfShards {
		selected := slices.DeleteFunc(shards, func(i uint32) bool { return !limit.Selects(i) })
		return load.Sum{Value: float64(len(selected))}, true
	}
	k := slices.IndexFunc(w.Metrics, func(r load.Readings) bool { return r.Metric == limit.Of })
	if k < 0 {
		return used, false
	}
	return w.Metrics[k].SumUnder(limit, shards), true
}
