package admin

import (
	"math"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// mostHottest is how many shards of a worker type are named for each metric.
const mostHottest = 5

// addLoads adds the hottest shards to a type, and their load and limits to the workers that it lists. A scrape of the
// metrics needs none of that, so it is no part of DescribeWorkers.
func addLoads(raft *control.Server, v *spec.WorkerTypeView) {
	raft.View(func() {
		t := workerTypeIn(raft.Machine.State(), v.Type)
		if t == nil || !raft.Machine.Leading() {
			return
		}
		loads := coordinator.WorkerLoadsOf(raft.Machine, t)
		v.Hottest = hottestViews(loads, t)
		for k := range v.Workers {
			w := &v.Workers[k]
			slot, registration := t.Cluster().Registered(sharding.Member{Node: w.Name, Incarnation: w.Incarnation})
			if registration != nil { // it may have left since it was listed
				w.Load, w.Limits = loadViews(loads, slot), limitViews(loads, slot)
			}
		}
	})
}

func hottestViews(loads coordinator.WorkerLoads, t *metadata.Type) (views []spec.HotShardView) {
	for _, readings := range loads.Metrics {
		hottest, all := readings.Hottest(mostHottest)
		for _, hot := range hottest {
			r, value := t.Record(hot.Shard), hot.Figure.Float()
			views = append(views, spec.HotShardView{
				Metric: readings.Metric, Shard: r.Shard, Name: r.Name, Node: r.Owner.Node, Value: value,
				Declared: hot.Declared, Percent: math.Round(1000*value/all.Value) / 10,
			})
		}
	}
	return views
}

func loadViews(loads coordinator.WorkerLoads, slot uint32) (views []spec.WorkerLoadView) {
	for k, sum := range loads.Sums(slot) {
		views = append(views, spec.WorkerLoadView{
			Metric: loads.Metrics[k].Metric, Sum: protocol.RoundSum(sum.Value), Declared: sum.Declared,
			Unknown: sum.Unknown,
		})
	}
	return views
}

func limitViews(loads coordinator.WorkerLoads, slot uint32) (views []spec.HardLimitView) {
	for _, l := range loads.HardLimits(slot) {
		views = append(views, spec.HardLimitView{
			Of: l.Of, Used: protocol.RoundSum(l.Used.Value), Unknown: l.Used.Unknown, Most: l.Most,
		})
	}
	return views
}

// measuredOf returns the known values of a shard by metric, or nil.
func measuredOf(loads coordinator.WorkerLoads, shard uint32) (values map[string]float64) {
	for _, readings := range loads.Metrics {
		figure := readings.Measured(shard)
		if figure == protocol.NoFigure {
			continue
		}
		if values == nil {
			values = map[string]float64{}
		}
		values[readings.Metric] = figure.Float()
	}
	return values
}

// figuresOf returns the load of a shard and of its worker. It is empty unless the type is a worker type.
func figuresOf(m *coordinator.Machine, t *metadata.Type, shard uint32) (v spec.ShardFiguresView) {
	if !t.HasWorkers() || shard >= t.NumShards() {
		return v
	}
	loads := coordinator.WorkerLoadsOf(m, t)
	v.Metrics, v.Measured = t.WorkerSettings().Metrics, measuredOf(loads, shard)
	if it := t.Item(shard); it != nil {
		v.Load = it.Load.Values()
	}
	if owner := t.Owner(shard); owner != 0 {
		v.WorkerLoad, v.WorkerLimits = loadViews(loads, owner), limitViews(loads, owner)
	}
	return v
}
