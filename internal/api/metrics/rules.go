package metrics

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
)

func (s scrape) rules(types []sharding.TypeName) {
	violations := make([]int, len(types))
	s.Raft.ViewState(func(state *coordinator.State) {
		for i, t := range types {
			for _, v := range state.Rules(t).Violations {
				violations[i] += v.Shards + v.Standbys
			}
		}
	})
	for i, t := range types {
		s.gauge("drover_rule_violations", float64(violations[i]), string(t))
	}
}
