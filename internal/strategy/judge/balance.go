package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/pluginapi"
)

// The measures that Judge.Balances may name.
const (
	Traffic = "traffic"
	Bytes   = "bytes"
)

const (
	// A node is unused below this part of its share, if that share is at least minShare shards.
	unusedBelow = 0.5
	minShare    = 2
	// A node is overloaded above this multiple of its share, even without its largest shard.
	overloadedAbove = 1.3
)

// measure is something that a strategy may balance.
type measure struct {
	name       string
	shards     []float64
	others     []float64 // by node, what other types add; nil if they do not count
	unweighted bool
}

// measuresOf returns the measures that an input has figures for. The first is the number of shards.
func measuresOf(in *pluginapi.Snapshot) []measure {
	ones, counts := slices.Repeat([]float64{1}, len(in.Owners)), in.Placement().Counts
	var otherShards, otherRate, otherWork, otherBytes []float64
	for n := range in.Nodes {
		l := &in.Nodes[n].Load
		otherShards = append(otherShards, max(float64(l.Shards.Value)-float64(counts[n]), 0))
		otherRate = append(otherRate, float64(l.OtherRate.Value))
		otherWork = append(otherWork, float64(l.OtherWork.Value))
		otherBytes = append(otherBytes, float64(l.OtherBytes.Value))
	}
	all := []measure{{shards: ones}, {shards: ones, unweighted: true}, {shards: ones, others: otherShards}}
	for _, m := range []measure{
		{name: Traffic, shards: floats(in.Load.RateSlow), others: otherRate},
		{name: Traffic, shards: floats(in.Load.Work), others: otherWork},
		{name: "entities", shards: floats(in.Load.Entities)},
		{name: Bytes, shards: floats(in.Load.Bytes), others: otherBytes},
	} {
		if slices.ContainsFunc(m.shards, func(x float64) bool { return x > 0 }) {
			all = append(all, m, measure{name: m.name, shards: m.shards},
				measure{name: m.name, shards: m.shards, unweighted: true})
		}
	}
	return all
}

// isSkewed reports whether some shard has more than twice the load of another.
func (m measure) isSkewed() bool { return slices.Max(m.shards) > 2*slices.Min(m.shards) }

// floats converts a column of loads. An unknown one counts as 0.
func floats[T uint32 | uint64](column []T) []float64 {
	out := make([]float64, len(column))
	for i, v := range column {
		if v != ^T(0) {
			out[i] = float64(v)
		}
	}
	return out
}

// group is some candidates that could share what they hold.
type group struct {
	in       *pluginapi.Snapshot
	nodes    []int
	held     [][]uint32 // shards, by node
	noun     string     // for one of them
	measures []measure
}

func holdings(in *pluginapi.Snapshot, columns ...[]uint32) [][]uint32 {
	held := make([][]uint32, len(in.Nodes))
	for _, column := range columns {
		for shard, n := range column {
			if n != pluginapi.NoOwner {
				held[n] = append(held[n], uint32(shard))
			}
		}
	}
	return held
}

func owners(in *pluginapi.Snapshot) *group {
	return &group{in, in.Candidates, holdings(in, in.Owners), "shard", measuresOf(in)}
}

// replicasByZone returns a group for each zone, because spreading replicas over zones comes before their balance.
func replicasByZone(in *pluginapi.Snapshot) (groups []*group) {
	held, measures, zones := holdings(in, in.Owners, in.Standby, in.Standby2), measuresOf(in), map[string]*group{}
	for _, n := range in.Candidates {
		zone := in.Nodes[n].Zone
		if zones[zone] == nil {
			zones[zone] = &group{in: in, held: held, noun: "replica", measures: measures}
			groups = append(groups, zones[zone])
		}
		if len(held[n]) < len(in.Owners) || in.Nodes[n].Weight <= lightest(in) { // it cannot have a larger share
			zones[zone].nodes = append(zones[zone].nodes, n)
		}
	}
	return groups
}

func lightest(in *pluginapi.Snapshot) uint64 {
	return slices.MinFunc(in.Nodes, func(a, b pluginapi.Node) int { return cmp.Compare(a.Weight, b.Weight) }).Weight
}

func (g *group) weight(m measure, n int) float64 {
	if m.unweighted {
		return 1
	}
	return float64(max(g.in.Nodes[n].Weight, 1))
}

// sums returns what each node holds.
func (g *group) sums(m measure) []float64 {
	sums := make([]float64, len(g.held))
	copy(sums, m.others)
	for _, n := range g.nodes {
		for _, shard := range g.held[n] {
			sums[n] += m.shards[shard]
		}
	}
	return sums
}

// shares returns what each node would hold in an even placement. A node keeps its pinned shards and the load of other
// types. If those exceed its share, the other nodes divide the rest.
func (g *group) shares(m measure, sums []float64) []float64 {
	shares, open := make([]float64, len(sums)), slices.Clone(g.nodes)
	copy(shares, m.others)
	for _, p := range g.in.Pinned {
		if owner := g.in.OwnerOf(p.Shard); owner != pluginapi.NoTarget {
			shares[owner] += m.shards[p.Shard]
		}
	}
	var total, weight float64
	for _, n := range open {
		total, weight = total+sums[n], weight+g.weight(m, n)
	}
	slices.SortStableFunc(open, func(a, b int) int {
		return cmp.Compare(shares[b]/g.weight(m, b), shares[a]/g.weight(m, a))
	})
	for _, n := range open {
		shares[n] = max(shares[n], total*g.weight(m, n)/weight)
		total, weight = total-shares[n], weight-g.weight(m, n)
	}
	return shares
}

// unevenness returns two figures that are least for an even placement.
func (g *group) unevenness(m measure, sums []float64) (peak, squares float64) {
	for _, n := range g.nodes {
		peak, squares = max(peak, sums[n]/g.weight(m, n)), squares+sums[n]*sums[n]/g.weight(m, n)
	}
	return peak, squares
}

// judge returns an unused node, or else an overloaded one. One cause should not give two findings.
func (g *group) judge(balances []string) []finding.Finding {
	unused, overload := slices.Clone(g.nodes), g.overload(balances)
	for _, m := range g.measures {
		sums := g.sums(m)
		shares := g.shares(m, sums)
		unused = slices.DeleteFunc(unused, func(n int) bool { return sums[n] >= unusedBelow*shares[n] })
	}
	shares := g.shares(g.measures[0], g.sums(g.measures[0]))
	for _, n := range unused {
		if shares[n]-float64(len(g.held[n])) >= minShare || overload != "" {
			return []finding.Finding{{Name: finding.UnusedNode, Detail: fmt.Sprintf(
				"node %s stays at %s, although its share is %.1f, and no load makes up for that",
				g.in.Nodes[n].Name, count(len(g.held[n]), g.noun), shares[n])}}
		}
	}
	if overload != "" {
		return []finding.Finding{{Name: finding.OverloadedNode, Detail: overload}}
	}
	return nil
}

// overload describes an overloaded node, if there is one by every measure that counts.
func (g *group) overload(balances []string) (detail string) {
	isBalanced := func(m measure) bool { return slices.Contains(balances, m.name) }
	known := slices.ContainsFunc(g.measures, isBalanced)
	for _, m := range slices.Backward(g.measures) {
		if m.unweighted || known && !isBalanced(m) {
			continue
		}
		sums := g.sums(m)
		shares := g.shares(m, sums)
		k := slices.IndexFunc(g.nodes, func(n int) bool {
			largest := 0.0
			for _, shard := range g.held[n] {
				largest = max(largest, m.shards[shard])
			}
			return len(g.held[n]) > 2 && sums[n]-largest > overloadedAbove*shares[n]
		})
		if k < 0 {
			return ""
		}
		n := g.nodes[k]
		detail = fmt.Sprintf("node %s stays at %s, with %.1f times its share of the %s",
			g.in.Nodes[n].Name, count(len(g.held[n]), g.noun), sums[n]/shares[n], cmp.Or(m.name, g.noun+"s"))
	}
	return detail
}

// oneZone describes the first shard whose replicas share a zone, although another zone has a candidate.
func oneZone(in *pluginapi.Snapshot) string {
	for shard, owner := range in.Owners {
		if owner == pluginapi.NoOwner || in.Standby[shard] == pluginapi.NoOwner {
			continue
		}
		zone, together := in.Nodes[owner].Zone, true
		var names []string
		for _, column := range [...][]uint32{in.Owners, in.Standby, in.Standby2} {
			if column != nil && column[shard] != pluginapi.NoOwner {
				n := &in.Nodes[column[shard]]
				names, together = append(names, n.Name), together && n.Zone == zone
			}
		}
		for k := 0; together && zone != "" && k < len(in.Candidates); k++ {
			if other := &in.Nodes[in.Candidates[k]]; other.Zone != zone && other.Zone != "" {
				return fmt.Sprintf("all replicas of shard %d stay in zone %s (on %s), although node %s is in zone %s",
					shard, zone, strings.Join(names, ", "), other.Name, other.Zone)
			}
		}
	}
	return ""
}
