package judge

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// The measures that Judge.Balances may name.
const (
	Shards  = "shards"
	Traffic = "traffic"
	Bytes   = "bytes"
)

const none = string(pluginapi.MeasureNone)

const (
	// A node is unused below this part of its share, if that share is at least minShare shards.
	unusedBelow = 0.5
	minShare    = 2
	// A node is overloaded above this multiple of its share, even without its largest shard.
	overloadedAbove = 1.3
	// A strategy that balances shards leaves no node with this multiple of another's, plus three.
	countsApart = 1.2
	// One that balances a load misses no move that leaves the fullest node with this part of it.
	clearRelief = 0.7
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
	all := []measure{
		{name: Shards, shards: ones}, {name: Shards, shards: ones, unweighted: true},
		{name: Shards, shards: ones, others: otherShards},
	}
	for _, m := range append([]measure{
		{name: Traffic, shards: floats(in.Load.RateSlow), others: otherRate},
		{name: Traffic, shards: floats(in.Load.Work), others: otherWork},
		{name: "entities", shards: floats(in.Load.Entities)},
		{name: Bytes, shards: floats(in.Load.Bytes), others: otherBytes},
	}, metricMeasures(in, counts)...) {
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

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}

// group is some candidates that could share what they hold.
type group struct {
	in        *pluginapi.Snapshot
	placement *pluginapi.Placement
	nodes     []int
	weights   []float64  // by node; all are above 0
	held      [][]uint32 // shards, by node
	noun      string     // for one of them
	measures  []measure

	goal         *pluginapi.Goal // nil if the strategy states none, and for replicas
	above, below float64         // its tolerances, as parts of a share
	views        []*group        // one for each of its loads, as if that were the only one; see loads.go
	metrics      []string        // all that it names
	mustGain     [][]load        // a missed move gains by each of these
	unpinned     []float64       // by node, its share without pins; nil if that is the same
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

// replicasByZone returns a group for each zone, because spreading replicas over zones comes before their balance.
func replicasByZone(in *pluginapi.Snapshot, weights []float64) (groups []*group) {
	held, measures, zones := holdings(in, in.Owners, in.Standby, in.Standby2), measuresOf(in), map[string]*group{}
	for _, n := range in.Candidates {
		zone := in.Nodes[n].Zone
		if zones[zone] == nil {
			zones[zone] = &group{
				in: in, placement: in.Placement(), weights: weights, held: held, noun: "replica", measures: measures,
			}
			groups = append(groups, zones[zone])
		}
		if len(held[n]) < len(in.Owners) || weights[n] <= slices.Min(weights) { // it cannot have a larger share
			zones[zone].nodes = append(zones[zone].nodes, n)
		}
	}
	return groups
}

// counts returns the measure in which each shard counts once.
func (g *group) counts() measure {
	return measure{name: Shards, shards: slices.Repeat([]float64{1}, len(g.in.Owners))}
}

func (g *group) weight(m measure, n int) float64 {
	if m.unweighted {
		return 1
	}
	return g.weights[n]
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
	kept, out := make([]float64, len(sums)), make([]float64, len(sums))
	copy(kept, m.others)
	for _, p := range g.in.Pinned {
		if owner := g.in.OwnerOf(p.Shard); owner != pluginapi.NoTarget {
			kept[owner] += m.shards[p.Shard]
		}
	}
	for _, nodes := range g.partition() {
		open := slices.Clone(nodes)
		slices.SortStableFunc(open, func(a, b int) int {
			return cmp.Compare(kept[b]/g.weight(m, b), kept[a]/g.weight(m, a))
		})
		// The weight of the remaining nodes is summed from the end. Subtracting would lose one that is negligible.
		total, remaining := 0.0, make([]float64, len(open)+1)
		for k, n := range slices.Backward(open) {
			total, remaining[k] = total+sums[n], remaining[k+1]+g.weight(m, n)
		}
		for k, n := range open {
			out[n] = max(kept[n], total*g.weight(m, n)/remaining[k])
			total -= out[n]
		}
	}
	return out
}

// surplus returns what the nodes hold above their shares.
func (g *group) surplus(sums, shares []float64) (total float64) {
	for _, n := range g.nodes {
		total += max(sums[n]-shares[n], 0)
	}
	return total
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
		unused = slices.DeleteFunc(unused, func(n int) bool {
			isLoad := m.name == Traffic || m.name == Bytes || m.name == costs || m.isMetric() || len(g.views) > 1
			return sums[n] >= min(unusedBelow, 1-g.below)*shares[n] || isLoad && !g.couldRelieve(m, sums, n)
		})
	}
	shares := g.shares(g.counts(), g.sums(g.counts()))
	for _, n := range unused {
		if shares[n]-float64(len(g.held[n])) >= minShare || overload != "" {
			return []finding.Finding{{Name: finding.UnusedNode, Detail: g.describeUnused(n)}}
		}
	}
	if overload != "" {
		return []finding.Finding{{Name: finding.OverloadedNode, Detail: overload}}
	}
	return nil
}

func (g *group) describeUnused(n int) string {
	m := g.measures[0]
	sums := g.sums(m)
	share := g.shares(m, sums)[n]
	text := fmt.Sprintf("although its share is %.1f", share)
	if m.name != Shards {
		text = fmt.Sprintf("with %.0f%% of its share of the %s", 100*sums[n]/share, m.name)
	} else if g.stated() != Shards {
		text += ", and no load makes up for that"
	}
	return fmt.Sprintf("node %s stays at %s, %s%s", g.in.Nodes[n].Name, count(len(g.held[n]), g.noun), text,
		g.advice(m, g.nodes, []int{n}))
}

// advice names the move between some sources and targets that would even out a measure most, if any would.
func (g *group) advice(m measure, sources, targets []int) (text string) {
	sums, widest := g.sums(m), 0.0
	for _, from := range sources {
		for _, to := range targets {
			shard, part := g.bestMove(m, sums, from, to)
			gap := sums[from]/g.weight(m, from) - sums[to]/g.weight(m, to)
			helps := part < 1 && g.weights[to] > noShare && !slices.Contains(g.held[to], shard)
			if helps && gap > widest {
				widest, text = gap, fmt.Sprintf("; moving shard %d from %s to %s would help", shard,
					g.in.Nodes[from].Name, g.in.Nodes[to].Name)
			}
		}
	}
	return text
}

// mean returns the load of a unit of weight in an even placement.
func (g *group) mean(m measure, sums []float64) float64 {
	var total, weight float64
	for _, n := range g.nodes {
		total, weight = total+sums[n], weight+g.weight(m, n)
	}
	return total / weight
}

// bestMove returns the shard whose move between two nodes lowers the higher of their loads most, and the part of the
// source's load that remains as that. The part is 1 if no move helps.
func (g *group) bestMove(m measure, sums []float64, from, to int) (shard uint32, part float64) {
	part = 1
	for _, s := range g.held[from] {
		after := max((sums[from]-m.shards[s])/g.weight(m, from), (sums[to]+m.shards[s])/g.weight(m, to))
		x := after * g.weight(m, from) / sums[from]
		if x < part && g.placement.Movable(s) && g.gains(m, sums, s, from, to) {
			shard, part = s, x
		}
	}
	return shard, part
}

// relieves reports whether a move between two nodes gains at least half of the source's average shard.
func (g *group) relieves(m measure, sums []float64, from, to int) bool {
	_, part := g.bestMove(m, sums, from, to)
	return part < 1-0.5/float64(len(g.held[from]))
}

// couldRelieve reports whether a node could take load from one above the mean. Beside a hot shard, it may not.
func (g *group) couldRelieve(m measure, sums []float64, to int) bool {
	mean := g.mean(m, sums)
	return slices.ContainsFunc(g.nodes, func(from int) bool {
		return sums[from] > mean*g.weight(m, from) && g.relieves(m, sums, from, to)
	})
}

// aims returns the measures that a strategy is known to balance, or nil. If shards differ in some of them, it
// returns only those.
func (g *group) aims(balances []string) []measure {
	isOther := func(m measure) bool { return !slices.Contains(balances, m.name) }
	all := slices.DeleteFunc(slices.Clone(g.measures), isOther)
	if slices.ContainsFunc(all, measure.isSkewed) {
		return slices.DeleteFunc(all, func(m measure) bool { return !m.isSkewed() })
	}
	return all
}

// overload describes an overloaded node, if there is one by every measure that counts.
func (g *group) overload(balances []string) (detail string) {
	measures := g.aims(balances)
	known := len(measures) > 0
	if !known {
		measures = g.measures
	}
	for _, m := range slices.Backward(measures) {
		if m.unweighted {
			continue
		}
		sums := g.sums(m)
		detail = g.farAboveShare(m, sums)
		if detail == "" && known {
			detail = g.missedMove(m, sums)
		}
		if detail == "" {
			break
		}
	}
	return detail
}

func (g *group) farAboveShare(m measure, sums []float64) string {
	shares, mean := g.shares(m, sums), g.mean(m, sums)
	for _, n := range g.nodes {
		largest := 0.0
		for _, shard := range g.held[n] {
			largest = max(largest, m.shards[shard])
		}
		limit := max(overloadedAbove, 1+g.above) * max(shares[n], mean*g.weight(m, n))
		relieves := func(to int) bool { return g.relieves(m, sums, n, to) }
		if len(g.held[n]) > 2 && sums[n]-largest > limit && slices.ContainsFunc(g.nodes, relieves) {
			return fmt.Sprintf("node %s stays at %s, with %.1f times its share of the %s%s", g.in.Nodes[n].Name,
				count(len(g.held[n]), g.noun), sums[n]/shares[n], m.name, g.advice(m, []int{n}, g.nodes))
		}
	}
	return ""
}

// missedMove describes a single move that would clearly serve the strategy's aim.
func (g *group) missedMove(m measure, sums []float64) string {
	mean, shares := g.mean(m, sums), g.shares(m, sums)
	peak, _ := g.unevenness(m, sums)
	for _, from := range g.nodes {
		load := sums[from] / g.weight(m, from)
		if m.name != Shards && (load < peak || load <= max(1.5, 1+g.above)*mean) {
			continue
		}
		for _, to := range g.nodes {
			if m.name == Shards && !g.areApart(m, sums, shares, from, to) {
				continue
			}
			shard, part := g.bestMove(m, sums, from, to)
			a, b := g.in.Nodes[from].Name, g.in.Nodes[to].Name
			switch {
			case m.name == Shards && part < 1:
				return fmt.Sprintf("node %s stays at %s and node %s at %d, although their shares are %.1f and %.1f; "+
					"moving shard %d from %[1]s to %[3]s would help",
					a, count(len(g.held[from]), g.noun), b, len(g.held[to]), shares[from], shares[to], shard)
			case m.name != Shards && part < clearRelief:
				return fmt.Sprintf("node %s stays at %.1f times its share of the %s, although moving shard %d to %s "+
					"would cut that by %.0f%%", a, load/mean, m.name, shard, b, 100*(1-part))
			}
		}
	}
	return ""
}

// areApart reports whether one node has clearly more shards than another, and the goal does not tolerate that.
func (g *group) areApart(m measure, sums, shares []float64, from, to int) bool {
	more, fewer := sums[from]-1.5, sums[to]+1.5
	tolerated := g.above+g.below > 0 && more <= (1+cmp.Or(g.above, overloadedAbove-1))*shares[from] &&
		fewer >= (1-cmp.Or(g.below, 1-unusedBelow))*shares[to]
	return !tolerated && more/g.weight(m, from) > countsApart*fewer/g.weight(m, to)
}
