package workload

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/strategy/queueing"
)

const (
	meanLevel  = 1000 // of a shard's metric, before its factor
	levelNoise = 0.05 // the standard deviation of one poll, as a part of the level
)

// metric is a generated metric of the shards.
type metric struct {
	name     string
	factors  []float64 // their mean is 1
	levels   []float64 // of the last round
	averages queueing.Averages
}

// newMetric draws the factors. They depend on the name, so that another metric does not change them.
func (g *generator) newMetric(name string) metric {
	m, r := metric{name: name}, newRandom(g.seed, metricStream, int(xxhash.Sum64String(name)>>33))
	for range g.share {
		m.factors = append(m.factors, pow(math.E, g.metricSkew*r.normal()))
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
	m.levels = g.divide(meanLevel*float64(len(m.factors)), g.round)
	for shard, factor := range m.factors {
		m.levels[shard] *= factor * (1 + float64(levelNoise*r.normal()))
	}
	m.averages.Add(m.levels) // once for each second of the round
	m.averages.Add(m.levels)
}
