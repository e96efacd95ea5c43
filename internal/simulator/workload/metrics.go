package workload

import (
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/simulator/queueing"
)

const (
	meanLevel  = 1000 // the default of metric_mean
	levelNoise = 0.05 // the standard deviation of one poll, as a part of the level
)

// metric is a generated metric of the shards.
type metric struct {
	name     string
	ofNode   bool
	factors  []float64 // their mean is 1
	levels   []float64 // of the last round
	averages queueing.Averages
}

// newMetric draws the factors. They depend on the name, so that another metric does not change them.
func (g *generator) newMetric(name string) metric {
	m, r := metric{name: name}, newRandom(g.seed, metricStream, int(xxhash.Sum64String(name)>>33))
	skew := g.metricSkew
	if slices.Contains(g.NodeMetrics, name) {
		m.ofNode, skew = true, skew/4
	}
	for range g.share {
		m.factors = append(m.factors, pow(math.E, skew*r.normal()))
	}
	scale(m.factors, float64(len(m.factors)))
	return m
}

// playMetric polls a metric in the present round.
func (g *generator) playMetric(k int) {
	m, r := &g.metrics[k], newRandom(g.seed, metricNoiseStream, g.round*len(g.metrics)+k)
	if g.round == 1 {
		m.averages = queueing.NewAverages(len(m.factors))
	}
	m.levels = g.divide(g.metricMean*float64(len(m.factors)), g.round)
	if m.ofNode {
		m.levels = slices.Repeat([]float64{g.metricMean}, len(m.factors))
	}
	for shard, factor := range m.factors {
		m.levels[shard] *= factor * (1 + float64(levelNoise*r.normal()))
	}
	m.averages.Add(m.levels) // once for each second of the round
	m.averages.Add(m.levels)
}
