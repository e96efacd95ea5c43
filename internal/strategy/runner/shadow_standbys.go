package runner

import (
	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
)

// compareStandbys gives for each answer the standby moves, or placements, that the other one lacks.
func compareStandbys(a coordinator.AskStrategy, active, other *host.Decision) (only [2][]Move) {
	both := [2][]Move{standbysOf(a, active), standbysOf(a, other)}
	for i, moves := range both {
		shared := make(map[Move]bool, len(both[1-i]))
		for _, m := range both[1-i] {
			shared[m] = true
		}
		for _, m := range moves {
			if !shared[m] && len(only[i]) < MostMoves {
				only[i] = append(only[i], m)
			}
		}
	}
	return only
}

func standbysOf(a coordinator.AskStrategy, d *host.Decision) (out []Move) {
	nodes := a.Input.Nodes
	for _, m := range d.Plan.Standbys {
		out = append(out, Move{Shard: m.Shard, From: nodes[m.From].Name, To: nodes[m.To].Name})
	}
	for k, standbys := range d.Homes.Standbys {
		for _, node := range standbys {
			out = append(out, Move{Shard: a.Shards[k], To: nodes[node].Name})
		}
	}
	return out
}
