package judge

import (
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/placement/monitor"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// A goal changes what the checks of balance compare: its shares replace the weights, its fixed shards count as pins,
// and its measure is the only one that counts.

const (
	// costs names the measure of Goal.Costs.
	costs = "costs"
	// noShare is the weight of a node whose share is 0. It is negligible, but can be divided by.
	noShare = 1e-9

	// A strategy may rightly ignore less load than this on the average candidate.
	lightRate  = 1000 // messages per second
	lightBytes = 64 << 20
	// It may also find shards of this average size too large to move for their traffic.
	largeShard = 1 << 30

	// hashTolerance is how far the part of a hash's range that a node covers may be from its share.
	hashTolerance = 0.3
	// unlikely is the negative logarithm of a chance of one in a million.
	unlikely = 13.8
)

// owners returns the candidates with the shards that they own. The goal may be nil.
func (s *Subject) owners(in *pluginapi.Snapshot, goal *pluginapi.Goal) *group {
	g := &group{
		in: in, nodes: in.Candidates, weights: s.weights(in), held: holdings(in, in.Owners), noun: "shard",
		measures: measuresOf(in),
	}
	if goal != nil {
		g.aimAtLoads(goal)
	}
	g.placement = g.in.Placement()
	return g
}

func (g *group) aimAt(goal *pluginapi.Goal) {
	g.goal, g.in = goal, withPins(g.in, goal.Fixed)
	g.above, g.below = float64(goal.Above)/100, float64(goal.Below)/100
	if g.hasShares() || g.stated() != "" {
		g.measures = slices.DeleteFunc(g.measures, func(m measure) bool { return m.unweighted })
	}
	if g.hasShares() {
		for n, share := range goal.Shares {
			g.weights[n] = max(float64(share), noShare)
		}
	}
	if goal.Costs != nil {
		g.measures = append(g.measures, measure{name: costs, shards: floats(goal.Costs)})
	}
}

// numPresent counts the shards that are not waiting.
func numPresent(in *pluginapi.Snapshot) int { return len(in.Owners) - len(in.Waiting) }

// withPins returns an input in which some more shards are pinned to their owners.
func withPins(in *pluginapi.Snapshot, shards []uint32) *pluginapi.Snapshot {
	out, p := *in, in.Placement()
	out.Pinned = slices.Clone(in.Pinned)
	for _, shard := range slices.Compact(slices.Sorted(slices.Values(shards))) {
		if owner := in.OwnerOf(shard); owner != pluginapi.NoTarget && p.Movable(shard) {
			out.Pinned = append(out.Pinned, pluginapi.Pin{Shard: shard, Node: owner})
		}
	}
	return &out
}

// hasShares reports whether the goal gives some candidate a share. Shards must be somewhere even if it does not.
func (g *group) hasShares() bool {
	return g.goal != nil && g.goal.Shares != nil &&
		slices.ContainsFunc(g.nodes, func(n int) bool { return g.goal.Shares[n] > 0 })
}

// stated returns the name of the goal's measure, or "" if there is none.
func (g *group) stated() string {
	switch {
	case g.goal == nil:
		return ""
	case g.goal.Costs != nil:
		return costs
	case g.goal.Metric != "" && slices.Contains(monitor.MetricNames(g.in), g.goal.Metric):
		return metricName(g.goal.Metric)
	case g.goal.Metric != "": // nobody reports it, so the strategy may go by anything
		return ""
	}
	return string(g.goal.Measure)
}

// balances reports whether the strategy chooses owners in order to even out some measure.
func (g *group) balances() bool { return g.goal == nil || !g.goal.Hashed && g.stated() != none }

// isLight reports whether the stated measure is a load that need not be worth any move.
func (g *group) isLight() bool {
	nodes, bytes := float64(len(g.nodes)), sum(floats(g.in.Load.Bytes))
	for _, set := range g.partition() {
		holds := slices.ContainsFunc(set, func(n int) bool { return len(g.held[n]) > 0 })
		if !holds && len(set) > 1 && len(set) < len(g.nodes) { // the goal keeps shards off this group
			nodes -= float64(len(set))
		}
	}
	switch g.stated() {
	case Traffic:
		return sum(floats(g.in.Load.RateSlow))/1000 < lightRate*nodes || bytes > largeShard*float64(numPresent(g.in))
	case Bytes:
		return bytes < lightBytes*nodes
	}
	return false
}

// judgeGoal returns what is wrong with the owners by their goal. known stands in for a measure that it does not state.
func (g *group) judgeGoal(known []string) (found []finding.Finding) {
	if detail := g.missedGoal(); detail != "" {
		found = []finding.Finding{{Name: finding.GoalMissed, Detail: detail}}
	}
	switch {
	case g.stated() == none:
		return found
	case g.goal.Hashed:
		sharing := *g
		sharing.nodes = slices.DeleteFunc(slices.Clone(g.nodes), func(n int) bool { return g.weights[n] == noShare })
		return append(found, sharing.judgeHash()...)
	}
	return append(found, g.judgeLoads(known)...)
}

// judgeMeasure judges the nodes by the goal's measure. It changes the group's measures.
func (g *group) judgeMeasure(known []string) []finding.Finding {
	stated := g.stated()
	own := slices.DeleteFunc(slices.Clone(g.measures), func(m measure) bool {
		return m.name != stated || sum(m.shards) == 0
	})
	switch {
	case stated == "":
	case len(own) == 0: // there is no such load
		return nil
	case g.isLight():
		known = nil
	default:
		g.measures, known = own, []string{stated}
	}
	return g.judge(known)
}

// missedGoal describes a violation, or a shard that could leave a node without a share.
func (g *group) missedGoal() string {
	if len(g.goal.Violations) > 0 {
		return fmt.Sprintf("it stops moving shards while its goal reports %.200q", g.goal.Violations[0])
	}
	for _, n := range g.nodes {
		if g.weights[n] == noShare && len(g.movable(n)) > 0 {
			return fmt.Sprintf("node %s keeps %s, although its share is 0%s", g.in.Nodes[n].Name,
				count(len(g.movable(n)), "shard"), g.advice(g.counts(), []int{n}, g.nodes))
		}
	}
	return ""
}

func (g *group) movable(n int) []uint32 {
	return slices.DeleteFunc(slices.Clone(g.held[n]), func(shard uint32) bool { return !g.placement.Movable(shard) })
}

// judgeHash finds a node whose number of shards is no matter of chance. Shards that are pinned or have no owner may
// belong to any node, so they count in the strategy's favour.
func (g *group) judgeHash() []finding.Finding {
	free, weight := make([]float64, len(g.held)), 0.0
	for _, n := range g.nodes {
		free[n], weight = float64(len(g.movable(n))), weight+g.weights[n]
	}
	known := sum(free)
	total := max(float64(numPresent(g.in)-len(g.goal.Fixed)), known)
	for _, n := range g.nodes {
		var name finding.Name
		part := g.weights[n] / weight
		switch {
		case isImprobable(free[n], total, part*(1+max(g.above, hashTolerance))):
			name = finding.OverloadedNode
		case isImprobable(known-free[n], total, 1-part*(1-max(g.below, hashTolerance))):
			name = finding.UnusedNode
		default:
			continue
		}
		return []finding.Finding{{Name: name, Detail: fmt.Sprintf(
			"node %s stays at %s where its share is %.1f, which is too uneven for a hash",
			g.in.Nodes[n].Name, count(int(free[n]), "shard"), part*known)}}
	}
	return nil
}

// isImprobable reports whether so many hits or more are unlikely in trials with a chance of p each (Chernoff bound).
func isImprobable(hits, trials, p float64) bool {
	if hits <= p*trials {
		return false
	}
	exponent := hits * math.Log(hits/trials/p)
	if misses := trials - hits; misses > 0 {
		exponent += misses * math.Log(misses/trials/(1-p))
	}
	return exponent > unlikely
}
