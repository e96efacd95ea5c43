package plan

import (
	"cmp"
	"fmt"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// The largest cluster that a node simulates, since the memory is taken from its entities.
const (
	maxNodesOnNode  = 250
	maxShardsOnNode = 200_000 // of all types
)

// CheckSize returns an error if a node should not simulate the cluster with so many more nodes and shards.
func (s State) CheckSize(nodes, shards int) error {
	nodes, shards = nodes+len(s.Leader.Members)-s.Workers, shards+s.numShards()
	if !s.OnNode || nodes <= maxNodesOnNode && shards <= maxShardsOnNode {
		return nil
	}
	return &problem.Error{
		Kind: problem.BadRequest,
		Detail: fmt.Sprintf("a node simulates at most %d nodes and %d shards, and this takes %d and %d",
			maxNodesOnNode, maxShardsOnNode, nodes, shards),
		Hint: "plan offline: run drover cluster plan with --save FILE, and later with --from FILE",
	}
}

func (s State) numShards() (shards int) {
	for _, loads := range s.Leader.Loads { // unordered: only counts
		shards += len(loads)
	}
	return shards
}

// growth returns how many nodes and shards a request adds. The coordinator refuses a reshard beyond its own limit.
func (s State) growth(r *spec.PlanRequest) (nodes, shards int) {
	for _, a := range r.Add {
		if r.Workers == "" {
			nodes += a.Count
		}
	}
	for _, q := range r.Reshards {
		now := len(s.Leader.Loads[q.Type])
		if q.Shards <= sharding.MaxShards {
			shards += max(cmp.Or(int(q.Shards), 2*now)-now, 0)
		}
	}
	return nodes, shards
}
