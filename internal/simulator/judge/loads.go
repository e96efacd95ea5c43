package judge

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// A goal with several loads is judged load by load, each as if it were the goal's only measure, and one with groups is
// judged group by group. The loads meet in one place: a move counts as missed only if it gains by all of them together.

// idlePart is the part of an average shard that a strategy may expect of an idle one. All shards together may gain
// at most idleNodePart of an average node's load by that, or a node with only idle shards could pass for a full one.
const idlePart, idleNodePart = 1.0 / 64, 1.0 / 8

// load is something that a goal balances, for the question whether a move gains.
type load struct {
	shards  []float64 // by shard, its part of the total
	levels  []float64 // by node, what it holds of the total, for its part of the capacity
	portion []float64 // by node, its part of the capacity
}

// aimAtLoads makes the group that of the goal's first load, and gives it a view for each load.
func (g *group) aimAtLoads(goal *pluginapi.Goal) {
	var views []*group
	for _, l := range goal.Loads {
		single, view := *goal, *g
		single.Loads, single.Costs = nil, nil
		single.Measure, single.Metric, single.Shares = l.Measure, l.Metric, l.Capacities
		view.weights, view.measures = slices.Clone(g.weights), slices.Clone(g.measures)
		view.aimAt(&single)
		views = append(views, &view)
	}
	if views == nil {
		g.aimAt(goal)
		views = []*group{new(*g)}
	}
	// A strategy may count the shards instead of a light load, and take no shard for entirely idle. So a move has to
	// gain either way.
	var asStated, cautious []load
	for _, v := range views {
		v.placement = v.in.Placement()
		m := v.statedMeasure()
		asStated = append(asStated, v.loadOf(m, 0))
		if v.isLight() {
			m = v.counts()
		}
		cautious = append(cautious, v.loadOf(m, min(idlePart, idleNodePart/float64(len(g.nodes)))))
	}
	for _, v := range views {
		v.views, v.metrics = views, MetricsOf(goal)
		if len(views) > 1 || goal.Tolerance > 0 {
			v.mustGain = [][]load{asStated, cautious}
		}
	}
	*g = *views[0]
}

// trafficName stands among the further metrics of a goal for the traffic.
const trafficName = "#traffic"

// MetricsOf returns the metrics that a goal names.
func MetricsOf(goal *pluginapi.Goal) (names []string) {
	all := slices.Clone(goal.Metrics)
	for _, l := range goal.Loads {
		all = append(all, l.Metric)
	}
	if goal.Loads == nil {
		all = append(all, goal.Metric)
	}
	return append(names, slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(all))), func(name string) bool {
		return name == "" || name == trafficName
	})...)
}

// statedMeasure returns the goal's measure without the load of other types, or the counts if there is no such load.
func (g *group) statedMeasure() measure {
	stated := g.stated()
	for _, m := range g.measures {
		if m.name == stated && m.others == nil && sum(m.shards) > 0 {
			return m
		}
	}
	return g.counts()
}

// loadOf adds some part of an average shard to each.
func (g *group) loadOf(m measure, added float64) load {
	added *= sum(m.shards) / float64(len(m.shards))
	m.shards = slices.Clone(m.shards)
	for shard := range m.shards {
		m.shards[shard] += added
	}
	l := load{shards: m.shards, levels: g.sums(m), portion: make([]float64, len(g.weights))}
	total, capacity := sum(m.shards), 0.0
	for shard := range l.shards {
		l.shards[shard] /= total
	}
	for _, n := range g.nodes {
		capacity += g.weights[n]
	}
	for _, n := range g.nodes {
		l.portion[n] = g.weights[n] / capacity
		l.levels[n] /= total * l.portion[n]
	}
	return l
}

// gains reports whether the goal lets the judge expect a move: the shard's new node must be less full with it than
// its old one, by more than the tolerance. Each load counts by how much of it the shard has.
func (g *group) gains(m measure, sums []float64, shard uint32, from, to int) bool {
	fuller := g.unpinned != nil && (sums[to]+m.shards[shard])/g.unpinned[to] >= sums[from]/g.unpinned[from]
	if fuller && slices.ContainsFunc(g.in.Pinned, func(p pluginapi.Pin) bool { return p.Node == to }) {
		return false
	}
	for _, loads := range g.mustGain {
		var before, after float64
		for _, l := range loads {
			part := l.shards[shard]
			before, after = before+part*l.levels[from], after+part*(l.levels[to]+part/l.portion[to])
		}
		if after*(1+float64(g.goal.Tolerance)/100) >= before {
			return false
		}
	}
	return true
}

// unpinnedShares returns the goal's shares if nothing were pinned, or nil if pins do not change them. A share that pins
// have raised is no capacity: that node has no room for more.
func (s *Subject) unpinnedShares(in *pluginapi.Snapshot, goal *pluginapi.Goal) []float64 {
	if goal == nil || goal.Shares == nil || goal.Loads != nil || len(in.Pinned) == 0 {
		return nil
	}
	probe := *in
	probe.Pinned = nil
	free, _ := s.goal(&probe) // a failure proves nothing, because no cluster has sent that input
	if free == nil || free.Shares == nil || slices.Equal(free.Shares, goal.Shares) {
		return nil
	}
	shares := make([]float64, len(free.Shares))
	for n, share := range free.Shares {
		shares[n] = max(float64(share), noShare)
	}
	return shares
}

// partition returns the sets of nodes that are balanced against each other.
func (g *group) partition() (sets [][]int) {
	if g.goal == nil || g.goal.Groups == nil {
		return [][]int{g.nodes}
	}
	index := map[uint64]int{}
	for _, n := range g.nodes {
		k, known := index[g.goal.Groups[n]]
		if !known {
			k, sets = len(sets), append(sets, nil)
			index[g.goal.Groups[n]] = k
		}
		sets[k] = append(sets[k], n)
	}
	return sets
}

// judgeLoads returns the first finding of any load in any set of nodes. A load that is light or that nobody reports
// lets any measure justify a placement, so it is left out beside one that says more.
func (g *group) judgeLoads(known []string) []finding.Finding {
	views := slices.DeleteFunc(slices.Clone(g.views), func(v *group) bool { return v.stated() == "" || v.isLight() })
	if len(views) == 0 {
		views = g.views[:1]
	}
	for _, nodes := range g.partition() {
		for _, v := range views {
			part := *v
			part.unpinned = g.unpinned
			part.nodes = slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return v.weights[n] == noShare })
			if len(part.nodes) < 2 {
				continue
			}
			if found := part.judgeMeasure(known); found != nil {
				return found
			}
		}
	}
	return nil
}
