package search

import (
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
)

// The judge accepts any measure unless it knows which ones a strategy aims at. In case no goal names them, the
// search learns them from a few simple clusters, and then holds the strategy to the same aim in all others.

const probeNodes, probeShards, probeRounds = 3, 60, 40

// probe sets which metrics a strategy uses, and what it balances, under a configuration.
func (s *searcher) probe(p *profile) (err error) {
	if p.probed {
		return nil
	}
	p.probed = true
	terms := s.strategy.Terms(s.ctx, lab.NewCluster(probeNodes, probeShards).Configure(p.config))
	p.isPolicy = terms != nil
	for i := 0; p.isPolicy && i < len(terms.List); i++ {
		p.requires = p.requires || terms.List[i].Kind == pluginapi.TermRequire
	}
	if err := s.probeMetrics(p); err != nil {
		return err
	}
	play := func(c *lab.Cluster, l pluginapi.ShardLoads) (moves int, last lab.Round) {
		for _, name := range p.metrics.all() {
			l.Metrics = append(l.Metrics, pluginapi.ShardMetric{Name: name, Values: l.Entities})
		}
		run, failure := s.playProbe(p, c, l)
		if failure != nil {
			err = failure
			return 0, lab.Round{}
		}
		p.needsLabels = p.needsLabels || run.Goal != nil && (run.Goal.Unplaceable > 0 || len(run.Goal.Unmet) > 0)
		return run.Moves, run.Rounds[probeRounds-1]
	}
	even := lab.NewCluster(probeNodes, probeShards).Even()
	moves, _ := play(even, probeLoad(1, 1))
	if moves > 0 { // it has some other aim, such as a hash
		return err
	}
	// The first node gets 2.45 times its share.
	forTraffic, last := play(even, probeLoad(9, 1))
	if forTraffic > 0 && last.Load.Traffic < overloadAfterProbe {
		p.balances = append(p.balances, judge.Traffic)
	}
	forBytes, last := play(even, probeLoad(1, 9))
	if forBytes > 0 && last.Load.Bytes < overloadAfterProbe {
		p.balances = append(p.balances, judge.Bytes)
	}
	if forTraffic+forBytes > 0 {
		return err
	}
	// The first node has a tenth too many shards, but no more entities than the others.
	load := probeLoad(1, 1)
	load.Entities = slices.Concat(slices.Repeat([]uint32{95}, 22), slices.Repeat([]uint32{110}, 38))
	moves, _ = play(even.Counts(22, 19, 19), load)
	if moves > 0 {
		p.balances = []string{judge.Shards}
	}
	return err
}

func (s *searcher) playProbe(p *profile, c *lab.Cluster, l pluginapi.ShardLoads) (*lab.Run, error) {
	return lab.Simulate(s.ctx, s.strategy, c.Configure(p.config), lab.Options{
		Rounds: probeRounds, Workload: func(int) (_, _ pluginapi.ShardLoads) { return l, l },
		Traffic: lab.Messages, NodeMetrics: p.metrics.ofNodes,
	})
}

// overloadAfterProbe is the imbalance below which a strategy counts as balancing a load.
const overloadAfterProbe = 1.9

// probeLoad multiplies the load of the shards that Even gives to the first node.
func probeLoad(traffic uint32, bytes uint64) (l pluginapi.ShardLoads) {
	for shard := range probeShards {
		rate, size := uint32(55), uint64(8<<20)
		if shard%probeNodes == 0 {
			rate, size = rate*traffic, size*bytes
		}
		l.Rate, l.RateSlow, l.Work = append(l.Rate, rate), append(l.RateSlow, 1000*rate), append(l.Work, 100*rate)
		l.RateFast, l.Bytes, l.Entities = l.RateSlow, append(l.Bytes, size), append(l.Entities, 100)
	}
	return l
}
