package workload

import (
	"math"
	"sync"

	"github.com/droverhq/drover/internal/simulator/queueing"
	"github.com/droverhq/drover/pluginapi"
)

// Func is the type of lab.Options.Workload.
type Func = func(round int) (actual, reported pluginapi.ShardLoads)

const (
	entitiesPerShard = 100
	bytesPerMessage  = 256     // that a message writes
	mostBytes        = 1 << 40 // of a shard, so that sums do not overflow
	workPerMessage   = 100     // microseconds
)

// generator holds what is the same in every round, and the averages up to the last one that was asked for.
type generator struct {
	Spec

	entities []uint32
	share    []float64 // of the traffic, without hot spots and bursts
	size     []float64 // at the start

	mu       sync.Mutex
	round    int
	counts   []float64 // of the round's last second
	averages queueing.Averages
	metrics  []metric
}

// For returns the workload for a number of shards. Its load depends on the round alone, so every strategy meets the
// same load.
func (s Spec) For(shards int) Func {
	if shards == 0 {
		return func(int) (_, _ pluginapi.ShardLoads) { return }
	}
	g := sync.OnceValue(func() *generator { return newGenerator(s, shards) }) // files are read faster than played
	return func(round int) (actual, reported pluginapi.ShardLoads) { return g().load(round) }
}

func newGenerator(s Spec, shards int) *generator {
	g := &generator{Spec: s, entities: make([]uint32, shards), share: make([]float64, shards),
		size: make([]float64, shards)}
	entities := int(s.entities)
	if entities == 0 {
		entities = min(entitiesPerShard*shards, mostEntities)
	}
	r := newRandom(s.seed, entityStream, 0)
	for rank := 1; rank <= entities; rank++ {
		shard := r.below(shards)
		g.entities[shard]++
		g.share[shard] += pow(float64(rank), -s.zipf)
	}
	scale(g.share, 1)
	r = newRandom(s.seed, sizeStream, 0)
	for shard := range g.size {
		g.size[shard] = pow(math.E, s.sizeSkew*r.normal())
	}
	scale(g.size, g.initialBytes())
	for _, name := range s.Metrics {
		g.metrics = append(g.metrics, g.newMetric(name))
	}
	return g
}

func (g *generator) initialBytes() float64 { return g.sizeMiB * (1 << 20) * float64(len(g.size)) }

// scale makes values add up to a total.
func scale(values []float64, total float64) {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	for i := range values {
		values[i] = values[i] * total / sum
	}
}

// expected returns the mean messages a second of each shard in a round.
func (g *generator) expected(round int) []float64 { return g.divide(g.rate, round) }

// divide returns the part of a total that each shard has in a round. A burst adds to the total.
func (g *generator) divide(total float64, round int) []float64 {
	rates := make([]float64, len(g.share))
	for shard, share := range g.share {
		rates[shard] = total * (1 - g.hotShare) * share
	}
	add := func(r random, shards, share float64) {
		picked := r.distinct(int(shards), len(rates))
		for _, shard := range picked {
			rates[shard] += total * share / float64(len(picked))
		}
	}
	add(newRandom(g.seed, hotStream, (round-1)/int(g.shiftEvery)), g.hotShards, g.hotShare)
	if round%int(g.burstEvery) == 0 {
		add(newRandom(g.seed, burstStream, round), g.burstShards, g.burstShare)
	}
	return rates
}

// play counts the messages of both seconds of each round up to the given one.
func (g *generator) play(round int) {
	if round < g.round || g.round == 0 {
		g.round, g.counts, g.averages = 0, make([]float64, len(g.share)), queueing.NewAverages(len(g.share))
	}
	for g.round < round {
		g.round++
		means := g.expected(g.round)
		for _, second := range [...]stream{earlierArrivalStream, arrivalStream} {
			r := newRandom(g.seed, second, g.round)
			for shard, mean := range means {
				g.counts[shard] = r.poisson(mean)
			}
			g.averages.Add(g.counts)
		}
		for k := range g.metrics {
			g.playMetric(k)
		}
	}
}

func (g *generator) load(round int) (actual, reported pluginapi.ShardLoads) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.play(round)
	shards := len(g.share)
	actual.Rate = queueing.Column(g.counts, 1)
	reported = pluginapi.ShardLoads{Entities: g.entities, Rate: actual.Rate,
		RateFast: queueing.Column(g.averages.Fast, 1000), RateSlow: queueing.Column(g.averages.Slow, 1000),
		Work: queueing.Column(g.averages.Slow, workPerMessage)}
	for _, m := range g.metrics {
		actual.Metrics = append(actual.Metrics,
			pluginapi.ShardMetric{Name: m.name, Values: queueing.Column(m.levels, 1)})
		reported.Metrics = append(reported.Metrics,
			pluginapi.ShardMetric{Name: m.name, Values: queueing.Column(m.averages.Slow, 1)})
	}
	if g.sizeMiB == 0 {
		return actual, reported
	}
	actual.Bytes = make([]uint64, shards)
	reported.Bytes = actual.Bytes
	reported.Read, reported.Write = make([]uint32, shards), queueing.Column(g.counts, bytesPerMessage)
	grown := g.initialBytes() * g.growth * float64(round-1)
	for shard, size := range g.size {
		actual.Bytes[shard] = uint64(min(size+float64(grown*g.share[shard]), mostBytes))
	}
	return actual, reported
}
