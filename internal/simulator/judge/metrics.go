package judge

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/monitor"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
)

const metricPrefix = "metric "

// metricName returns the name of a metric's measure. It is safe to print, and differs from that of any other measure.
func metricName(name string) string { return fmt.Sprintf("%s%.64q", metricPrefix, name) }

func (m measure) isMetric() bool { return strings.HasPrefix(m.name, metricPrefix) }

// metricMeasures returns a measure for each metric. An unknown value counts as the mean, and a figure that only a node
// has is divided evenly among its shards.
func metricMeasures(in *pluginapi.Snapshot, counts []int) (all []measure) {
	for _, name := range monitor.MetricNames(in) {
		values, total, known := make([]float64, len(in.Owners)), 0.0, 0.0
		column, scale := in.Load.Scaled(name)
		for shard, owner := range in.Owners {
			values[shard] = math.NaN()
			if column != nil && column[shard] != pluginapi.UnknownLoad {
				values[shard] = float64(column[shard]) * scale.Unit()
			} else if column == nil && owner != pluginapi.NoOwner && in.Nodes[owner].Metric(name).Known {
				values[shard] = float64(in.Nodes[owner].Metric(name).Value) / float64(max(counts[owner], 1))
			} else {
				continue
			}
			total, known = total+values[shard], known+1
		}
		for shard, v := range values {
			if math.IsNaN(v) {
				values[shard] = total / max(known, 1)
			}
		}
		all = append(all, measure{name: metricName(name), shards: values})
	}
	return all
}

// awaitsMetrics reports whether some candidate lacks a metric by which the strategy may go.
func (g *group) awaitsMetrics() bool {
	names := monitor.MetricNames(g.in)
	named := slices.DeleteFunc(slices.Clone(g.metrics), func(name string) bool { return !slices.Contains(names, name) })
	if len(named) > 0 {
		names = named
	} else if stated := g.stated(); stated != "" && stated != costs {
		return false
	}
	return slices.ContainsFunc(g.nodes, func(n int) bool {
		return slices.ContainsFunc(names, func(name string) bool { return !g.in.Nodes[n].Metric(name).Known })
	})
}

// informedMoves returns the moves without the allocations that had to guess: further metrics have caused violations,
// and the shard has only got one of them since. With a limit on that metric, the same input calls for one placement if
// the shards turn out small, and for another if they turn out large.
func (j *Judge) informedMoves() []model.Move {
	if !j.guessed && !j.allocatedBlindly() {
		return j.moves
	}
	return slices.DeleteFunc(slices.Clone(j.moves), func(mv model.Move) bool {
		return mv.From == "" && slices.ContainsFunc(j.further, func(name string) bool {
			return !hasLoad(j.initial, name, mv.Shard) && hasLoad(j.input, name, mv.Shard)
		})
	})
}

// mayHaveGuessed reports whether it is still open if an allocation since the last event had to guess.
func (j *Judge) mayHaveGuessed() bool { return !j.guessed && j.initial != nil && len(j.further) > 0 }

// metricsExplain reports whether there are violations, and all vanish if the further metrics are 0. Others may appear
// then, as for a shard that a limit has kept off a preferred node. A timeout counts in the strategy's favour.
func (j *Judge) metricsExplain(violations []string) bool {
	if len(violations) == 0 {
		return false
	}
	goal, err := j.goal(withZeros(j.input, j.further))
	if err != nil || goal == nil {
		return errors.Is(err, host.ErrBudget)
	}
	return !slices.ContainsFunc(violations, func(v string) bool { return slices.Contains(goal.Violations, v) })
}

// withZeros returns an input in which some further metrics are 0.
func withZeros(in *pluginapi.Snapshot, names []string) *pluginapi.Snapshot {
	out, zeros, traffic := withOwnNodes(in), make([]uint32, len(in.Owners)), slices.Contains(names, trafficName)
	out.Load.Metrics = slices.Clone(in.Load.Metrics)
	for i, m := range out.Load.Metrics {
		if slices.Contains(names, m.Name) {
			out.Load.Metrics[i] = pluginapi.ShardMetric{Name: m.Name, Values: zeros}
		}
	}
	if traffic {
		out.Load.RateSlow = zeros
	}
	for n := range out.Nodes {
		node := &out.Nodes[n]
		node.Metrics = slices.Clone(node.Metrics)
		for i, m := range node.Metrics {
			if slices.Contains(names, m.Name) {
				node.Metrics[i].Value = 0
			}
		}
		if traffic {
			node.Load.RateSlow = pluginapi.Known(0)
		}
	}
	return out
}

// hasLoad reports whether a shard has a known figure above 0 for one of a goal's further metrics.
func hasLoad(in *pluginapi.Snapshot, name string, shard uint32) bool {
	values, _ := in.Load.Scaled(name)
	if name == trafficName {
		values = in.Load.RateSlow
	}
	return int(shard) < len(values) && values[shard] > 0 && values[shard] != pluginapi.UnknownLoad
}

// unreportedMetrics returns those that a goal names and for which nothing has a figure above 0. Servers report 0 for a
// declared metric that their code never sets.
func unreportedMetrics(in *pluginapi.Snapshot, goal *pluginapi.Goal) (names []string) {
	for _, name := range MetricsOf(goal) {
		ofShard := func(v uint32) bool { return v > 0 && v != pluginapi.UnknownLoad }
		ofNode := func(n pluginapi.Node) bool { return n.Metric(name).Or(0) > 0 }
		values, _ := in.Load.Scaled(name)
		if !slices.ContainsFunc(values, ofShard) && !slices.ContainsFunc(in.Nodes, ofNode) {
			names = append(names, name)
		}
	}
	return names
}

// UnknownMetrics returns a warning if the goal names a metric that no node reports. It returns nil otherwise.
func (j *Judge) UnknownMetrics() []finding.Finding {
	if len(j.unreported) == 0 {
		return nil
	}
	detail := fmt.Sprintf("its goal names the %s, which no node reports for this type, or only as 0",
		metricName(j.unreported[0]))
	return []finding.Finding{{Name: finding.UnknownMetric, Detail: detail, Advisory: true}}
}

// gaps follows the periods in which metrics are unknown, in a phase in which nothing else happens.
type gaps struct {
	first   *pluginapi.Snapshot // of the phase
	content *pluginapi.Snapshot // the last before the gap, if its plan had no moves
}

// blindPart is the part of its shards that a node may gain or lose while its metrics are unknown.
const blindPart = 0.3

// policyWait is how long a policy waits for lost figures before it goes by estimates, in milliseconds.
const policyWait = 120_000

// followGaps finds a plan that fills or empties a node only because its metrics have become unknown.
func (j *Judge) followGaps(plan *pluginapi.Plan) {
	in := j.input
	if j.first == nil {
		j.first = in
	}
	was, lost := j.content, []int(nil)
	if j.hostMoved || len(in.Owners) != len(j.first.Owners) || !slices.Equal(in.Pinned, j.first.Pinned) ||
		!slices.EqualFunc(in.Nodes, j.first.Nodes, sameCapacity) {
		j.content = nil
		return
	}
	for n := 0; was != nil && n < len(in.Nodes); n++ {
		if len(in.Nodes[n].Metrics) < len(was.Nodes[n].Metrics) {
			lost = append(lost, n)
		}
	}
	if lost == nil {
		j.content = in
		if j.proposes {
			j.content = nil
		}
		return
	}
	if j.isPolicy && in.Now >= was.Now+policyWait {
		return
	}
	before, after := was.Placement().Counts, in.Placement()
	for _, mv := range plan.Moves {
		after.Take(in.OwnerOf(mv.Shard))
		after.Put(mv.Target)
	}
	for _, n := range lost {
		if math.Abs(float64(after.Counts[n]-before[n])) > max(blindPart*float64(before[n]), spareMoves) {
			j.report(finding.NeedlessMoves, fmt.Sprintf("node %s goes from %d to %s only because its metrics have "+
				"become unknown: unknown is neither 0 nor a load, so wait for them", in.Nodes[n].Name, before[n],
				count(after.Counts[n], "shard")))
		}
	}
}

func sameCapacity(a, b pluginapi.Node) bool {
	return a.Name == b.Name && a.State == b.State && a.Weight == b.Weight && a.Version == b.Version
}
