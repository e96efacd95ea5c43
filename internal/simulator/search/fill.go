package search

import (
	"math/rand/v2"
	"slices"

	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/pluginapi"
)

// A limit is written for real machines, so generated load is usually far below it or far above. Placement is hardest
// just below, so some histories of a policy take their load from its limits.

const (
	// fullEvery is the distance between two such histories.
	fullEvery = 4
	// shardsPerFullNode is the least that a history has if it fills nodes with a metric.
	shardsPerFullNode = 10
	// mostLevel keeps the metric of a hot shard within 32 bits.
	mostLevel = 1e7
)

// fillToLimits sets the load of a history so that its first nodes are nearly full.
func (s *searcher) fillToLimits(h *history, seed uint64) error {
	if !h.isPolicy || h.rounds > 0 || seed%fullEvery != 2 {
		return nil
	}
	parsed, err := scenario.Parse("history", []byte(h.scenario("history", "")))
	if err != nil {
		return err
	}
	terms := s.strategy.Terms(s.ctx, parsed[0].Cluster)
	if terms == nil {
		return nil
	}
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2))}
	fill, filled, metrics := pick(g, 0.8, 0.88, 0.93, 0.96, 1), false, 0.0
	for i := range terms.List {
		term := &terms.List[i]
		if term.Kind != pluginapi.TermLimit || term.Shards != nil {
			continue
		}
		total := fill * capacity(terms, term)
		if term.Of != "#shards" { // noise would decide whether the shards fit at all
			total = min(fill, 0.98) * capacity(terms, term)
		}
		switch rate := total / float64(len(h.nodes)); {
		case term.Of == "#shards" && total >= 1 && total <= maxSettledShards:
			h.setShards(int(total))
			filled = true
		case term.Of == "#traffic" && h.load != nil && rate >= 1 && rate <= 100*busyRate:
			h.rate, filled = int(rate), true
		case slices.Contains(h.metrics.ofShards, term.Of) && (metrics == 0 || total < metrics):
			metrics = total
		}
	}
	shards := h.shards
	if !filled { // a few large shards would leave nothing to exchange
		shards = min(max(shards, shardsPerFullNode*len(h.nodes)), maxSettledShards)
	}
	if level := metrics / float64(shards); h.load != nil && level >= 1 && level <= mostLevel {
		h.setShards(shards)
		h.metricMean, filled = int(level), true
	}
	if filled && h.load != nil { // each metric varies by itself, so a node can be full and idle at once
		h.load, h.metricSkew = &workload{preset: "uniform", seed: h.load.seed}, 1
	}
	if filled && g.IntN(2) == 0 { // as for workers
		h.stoppable, h.standbys = true, 0
	}
	return nil
}

// capacity returns the sum of a limit over the nodes that are permitted for all shards.
func capacity(terms *pluginapi.Terms, limit *pluginapi.Term) (sum float64) {
	for n, most := range limit.Nodes {
		forbids := func(t pluginapi.Term) bool {
			return t.Kind == pluginapi.TermRequire && t.Shards == nil && t.Nodes[n] == 0
		}
		if !slices.ContainsFunc(terms.List, forbids) {
			sum += float64(most)
		}
	}
	return sum
}
