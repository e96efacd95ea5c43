package monitor

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// tolerance is the part by which a node's load may change and still be steady.
const tolerance = 0.1

// The measures of load.
const (
	rateFast = iota
	rateSlow
	work
	bytes
	entities
	numMeasures
)

// negligible is the change of each measure that is no reason to move a shard, however idle the cluster is: five
// messages a second, 5 % of a processor, 1 MiB and 100 entities.
var negligible = [numMeasures]float64{5000, 5000, 50_000, 1 << 20, 100}

// negligibleMetric is the same for a metric. Its unit is unknown, so it only covers rounding.
const negligibleMetric = 2

// conditions is what a strategy reacts to, without the effects of its own moves: load is always summed by the owners
// of the first input.
type conditions struct {
	first *pluginapi.Snapshot
	loads [numMeasures][]float64 // by node
}

func conditionsOf(in *pluginapi.Snapshot) conditions { return conditions{in, loadsOf(in, in.Owners)} }

// holdIn reports whether a later input has the same nodes, and about the same load.
func (c *conditions) holdIn(in *pluginapi.Snapshot) bool {
	if len(in.Owners) != len(c.first.Owners) || !slices.Equal(in.Candidates, c.first.Candidates) ||
		!slices.EqualFunc(in.Nodes, c.first.Nodes, sameNode) {
		return false
	}
	for i, owner := range c.first.Owners {
		if (owner == pluginapi.NoOwner) != (in.Owners[i] == pluginapi.NoOwner) {
			return false
		}
	}
	for measure, loads := range loadsOf(in, c.first.Owners) {
		if !isSteady(c.loads[measure], loads, negligible[measure]) {
			return false
		}
	}
	return !slices.ContainsFunc(MetricNames(c.first, in), func(name string) bool {
		return !isSteady(metricOf(c.first, c.first.Owners, name), metricOf(in, c.first.Owners, name), negligibleMetric)
	})
}

// isSteady reports whether each node has about the same load as before.
func isSteady(before, after []float64, negligible float64) bool {
	mean := 0.0
	for _, was := range before {
		mean += was / float64(len(before))
	}
	for n, was := range before {
		if math.Abs(after[n]-was) > tolerance*max(was, mean)+negligible {
			return false
		}
	}
	return true
}

// MetricNames returns the names of the metrics that the shards or any node have in some inputs.
func MetricNames(inputs ...*pluginapi.Snapshot) (names []string) {
	for _, in := range inputs {
		for _, m := range in.Load.Metrics {
			names = append(names, m.Name)
		}
		for n := range in.Nodes {
			for _, m := range in.Nodes[n].Metrics {
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// metricOf returns each node's figure for a metric: its sum if the shards had certain owners, or else its own.
func metricOf(in *pluginapi.Snapshot, owners []uint32, name string) []float64 {
	byNode := make([]float64, len(in.Nodes))
	byShard, scale := in.Load.Scaled(name)
	sum(byNode, owners, byShard, pluginapi.UnknownLoad)
	for n := range byNode {
		byNode[n] *= scale.Unit()
		if byShard == nil {
			byNode[n] = float64(in.Nodes[n].Metric(name).Or(0))
		}
	}
	return byNode
}

func sameNode(a, b pluginapi.Node) bool {
	return a.Name == b.Name && a.Incarnation == b.Incarnation && a.State == b.State && a.Weight == b.Weight &&
		slices.Equal(a.Tags, b.Tags) && sameSpeed(&a.Load, &b.Load)
}

// sameSpeed reports whether a node serves about as well as before. The figures of one that is busy for less than a
// quarter of its time have too few samples to tell.
func sameSpeed(a, b *pluginapi.NodeLoad) bool {
	x, y := a.ServiceTime.Or(0), b.ServiceTime.Or(0)
	changed := max(a.Busy.Or(0), b.Busy.Or(0)) >= 250_000 && min(x, y) > 0 && max(x, y) > 2*min(x, y)
	return !changed && math.Abs(float64(a.Failures.Or(0))-float64(b.Failures.Or(0))) <= 1000*tolerance
}

// loadsOf returns the load of all types that each node would have if this type's shards had certain owners.
func loadsOf(in *pluginapi.Snapshot, owners []uint32) (loads [numMeasures][]float64) {
	for measure := range loads {
		loads[measure] = make([]float64, len(in.Nodes))
	}
	for n := range in.Nodes {
		l := &in.Nodes[n].Load
		loads[rateSlow][n], loads[work][n] = float64(l.OtherRate.Or(0)), float64(l.OtherWork.Or(0))
		loads[bytes][n] = float64(l.OtherBytes.Or(0))
	}
	sum(loads[rateFast], owners, in.Load.RateFast, pluginapi.UnknownLoad)
	sum(loads[rateSlow], owners, in.Load.RateSlow, pluginapi.UnknownLoad)
	sum(loads[work], owners, in.Load.Work, pluginapi.UnknownLoad)
	sum(loads[bytes], owners, in.Load.Bytes, pluginapi.UnknownBytes)
	sum(loads[entities], owners, in.Load.Entities, pluginapi.UnknownLoad)
	return loads
}

func sum[T uint32 | uint64](byNode []float64, owners []uint32, byShard []T, unknown T) {
	for i, v := range byShard {
		if v != unknown && owners[i] != pluginapi.NoOwner {
			byNode[owners[i]] += float64(v)
		}
	}
}
