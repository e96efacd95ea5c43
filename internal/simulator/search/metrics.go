package search

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/placement/monitor"
	"github.com/droverhq/drover/internal/simulator/trace"
	"github.com/droverhq/drover/pluginapi"
)

// Histories have only the metrics that a strategy uses, so those of any other strategy do not depend on this file.

// metricNames are the metrics of a profile's histories.
type metricNames struct{ ofShards, ofNodes []string }

func (m *metricNames) all() []string { return slices.Concat(m.ofShards, m.ofNodes) }

// add takes a name, unless it is known or a type could not have it.
func (m *metricNames) add(name string, ofNode bool) {
	switch {
	case trace.CheckMetrics(append(m.all(), name)) != nil:
	case ofNode:
		m.ofNodes = append(m.ofNodes, name)
	default:
		m.ofShards = append(m.ofShards, name)
	}
}

// addScenario takes the metrics of a scenario's cluster and of its workloads.
func (m *metricNames) addScenario(one *scenario.Scenario, in *pluginapi.Snapshot) {
	for _, step := range one.Steps {
		if step.Play.Workload != nil {
			load, _ := step.Play.Workload(1)
			for _, c := range load.Metrics {
				m.add(c.Name, slices.Contains(step.Play.NodeMetrics, c.Name))
			}
		}
	}
	for _, name := range monitor.MetricNames(in) {
		m.add(name, in.Load.Metric(name) == nil)
	}
}

// guessesAtOnce keeps the metrics of a probe within what a leader holds for one type.
const guessesAtOnce = 10

// probeMetrics adds the metrics that the goal names. It also tries the texts of the configuration and the metrics of a
// proxy.
func (s *searcher) probeMetrics(p *profile) error {
	guesses := texts([]any{pluginapi.MetricConnections, pluginapi.MetricSent, p.settings})
	description, _ := s.strategy.Describe(s.ctx) // it need not have one
	for _, key := range description.Config {
		if p.settings[key.Key] == nil {
			guesses = append(guesses, texts(key.Default)...)
		}
	}
	for some := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(guesses))), guessesAtOnce) {
		if err := s.tryMetrics(p, some); err != nil {
			return err
		}
	}
	return nil
}

// tryMetrics adds the goal's metrics, and the guesses whose values change the goal or the placement.
func (s *searcher) tryMetrics(p *profile, guesses []string) (err error) {
	play := func(skewed ...string) (end lab.Round, goal *lab.GoalReport) {
		load := probeLoad(1, 1)
		for _, name := range slices.Compact(slices.Sorted(slices.Values(append(p.metrics.all(), guesses...)))) {
			values := load.Rate
			if slices.Contains(skewed, name) {
				values = probeLoad(9, 1).Rate
			}
			load.Metrics = append(load.Metrics, pluginapi.ShardMetric{Name: name, Values: values})
		}
		run, failure := s.playProbe(p, lab.NewCluster(probeNodes, probeShards).Even(), load)
		if failure != nil {
			err = cmp.Or(err, failure)
			return end, nil
		}
		return run.Rounds[probeRounds-1], run.Goal
	}
	end, goal := play()
	if goal != nil && goal.Metrics != nil {
		for _, name := range goal.Metrics {
			p.metrics.add(name, false)
		}
		end, goal = play()
	}
	reactsTo := func(names ...string) bool {
		otherEnd, otherGoal := play(names...)
		return !slices.Equal(end.Nodes, otherEnd.Nodes) || !reflect.DeepEqual(goal, otherGoal)
	}
	if reactsTo(guesses...) {
		for _, name := range guesses {
			if reactsTo(name) {
				p.metrics.add(name, false)
			}
		}
	}
	return err
}

// texts returns the texts in a value of a configuration that could name a metric, and the keys of its tables.
func texts(value any) (all []string) {
	switch v := value.(type) {
	case string:
		if trace.CheckMetrics([]string{v}) == nil {
			return []string{v}
		}
	case []any:
		for _, item := range v {
			all = append(all, texts(item)...)
		}
	case table:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			all = slices.Concat(all, texts(key), texts(v[key]))
		}
	}
	return all
}

// slowReconnect outlasts the inherited metrics of a moved shard by ten seconds, in rounds.
const slowReconnect = 20

// disturbMetrics makes the metrics of a history uneven, late, and unknown for a step.
func (h *history) disturbMetrics(seed uint64) {
	if h.load == nil || len(h.metrics.all()) == 0 {
		return
	}
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	h.metricSkew, h.reconnect = pick(g, 0, 1, 1), pick(g, 0, 0, slowReconnect)
	if h.rounds > 0 {
		return
	}
	n := pick(g, h.nodes...)
	gap := []event{eventOf(3, lab.Mute, n), eventOf(pick(g, 13, 33), lab.Unmute, n)}
	if g.IntN(4) == 0 {
		gap = []event{{round: 3, kind: lab.Elect}}
	}
	h.steps = slices.Insert(h.steps, 1, step{events: gap})
}

// loadKeys returns the keys of the workload that all steps share, but for the rate.
func (h *history) loadKeys() table {
	t := h.load.table()
	if len(h.metrics.all()) > 0 {
		maps.Copy(t, omitEmpty(table{
			"metrics": list(h.metrics.ofShards), "node_metrics": list(h.metrics.ofNodes), "reconnect": h.reconnect,
			"metric_mean": h.metricMean,
		}))
		t["metric_skew"] = h.metricSkew
	}
	return t
}
