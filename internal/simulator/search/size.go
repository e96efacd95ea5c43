package search

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Size is the largest of some clusters for which a strategy decides within its limits.
type Size struct {
	Nodes  int `json:"nodes"` // 0 if it fails for all of them
	Shards int `json:"shards"`
	// Failure says what happens at the next size. It is empty at the largest that Drover supports.
	Failure string `json:"failure,omitempty"`
}

var sizes = []Size{
	{Nodes: sample.MaxNodes, Shards: sharding.MaxShards}, {Nodes: 2000, Shards: sharding.MaxShards},
	{Nodes: 1000, Shards: sharding.MaxShards}, {Nodes: 300, Shards: 30_000}, {Nodes: 100, Shards: 10_000},
	{Nodes: 30, Shards: 3000}, {Nodes: 10, Shards: 1000}, {Nodes: 3, Shards: 100},
}

// FindSize tries the sizes from the largest down, under the first configuration that the strategy accepts.
func FindSize(ctx context.Context, strategy *lab.Strategy, o Options) (fits Size, err error) {
	s := &searcher{ctx: ctx, strategy: strategy}
	profiles, err := s.profiles(&o)
	if err == nil {
		err = s.probe(profiles[0])
	}
	if err != nil {
		return fits, err
	}
	for _, size := range sizes {
		failure, err := s.trySize(size, profiles[0])
		if err != nil || failure == "" {
			size.Failure = fits.Failure
			return size, err
		}
		fits.Failure = fmt.Sprintf("with %d nodes and %d shards, %s", size.Nodes, size.Shards, failure)
	}
	return fits, nil
}

// trySize has a strategy rebalance after a join, and allocate a tenth of the shards. It describes the first failure.
func (s *searcher) trySize(size Size, p *profile) (failure string, err error) {
	for _, op := range []pluginapi.Op{pluginapi.OpRebalance, pluginapi.OpAllocate} {
		in := sample.Input(size.Nodes, size.Shards, func(shard int) int {
			if op == pluginapi.OpAllocate && shard%10 == 0 {
				return pluginapi.NoTarget
			}
			return shard % (size.Nodes - 1)
		})
		p.complete(in)
		var a *lab.Answer
		cluster := lab.FromSnapshot(in).Configure(p.config)
		if op == pluginapi.OpAllocate {
			shards, most := sample.Unowned(in), s.strategy.MostShards(s.ctx, cluster)
			if most > len(shards) {
				shards = cluster.Homeless()
				shards = shards[:min(most, len(shards))]
			}
			a, err = s.strategy.Allocate(s.ctx, cluster, shards)
		} else {
			a, err = s.strategy.Rebalance(s.ctx, cluster)
		}
		if err != nil {
			return "", err
		}
		if a.Err != nil {
			return fmt.Sprintf("%s fails with the verdict %s", op, a.Verdict), nil
		}
	}
	return "", nil
}

// complete adds the labels and the metrics that the strategy may rely on.
func (p *profile) complete(in *pluginapi.Snapshot) {
	for _, name := range p.metrics.ofShards {
		in.Load.Metrics = append(in.Load.Metrics, pluginapi.ShardMetric{Name: name, Values: in.Load.Work})
	}
	for k := range in.Nodes {
		n := &in.Nodes[k]
		for _, name := range p.metrics.all() {
			n.Metrics = append(n.Metrics, pluginapi.NodeMetric{Name: name, Value: n.Load.Work.Value})
		}
		if len(p.clusters) > 0 {
			like := p.clusters[0][k%len(p.clusters[0])]
			n.Zone, n.Roles, n.Tags = like.zone, like.roles, like.tags
		}
	}
}

// String returns a sentence for people.
func (s Size) String() string {
	if s.Nodes == 0 {
		return "The module fits its limits at no size that was tried: " + s.Failure + "."
	}
	text := fmt.Sprintf("The module fits its fuel and memory up to %d nodes with %d shards", s.Nodes, s.Shards)
	if s.Failure != "" {
		text += "; " + s.Failure
	}
	return text + "."
}
