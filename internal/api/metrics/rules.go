package metrics

import (
	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/sharding"
)

func (s scrape) rules(types []sharding.TypeName) {
	violations, apart := make([]int, len(types)), make([]int, len(types))
	s.Raft.View(func() {
		state := s.Raft.Machine.State()
		for i, t := range types {
			status := state.Rules(t)
			apart[i], violations[i] = status.Colocation.Apart, status.BelowCount+s.Raft.Machine.Misplaced(t)
			if known := state.Type(t); known != nil {
				violations[i] += known.UnboundStandbys()
			}
			for _, v := range admin.Violations(status) {
				violations[i] += v.Shards + v.Standbys + v.Stale
			}
		}
	})
	for i, t := range types {
		s.gauge("drover_rule_violations", float64(violations[i]), string(t))
		s.gauge("drover_shards_apart", float64(apart[i]), string(t))
	}
}

// entityMessages shows how many of the messages between entities cross nodes.
func (s scrape) entityMessages() {
	for _, t := range s.Types() {
		local, remote := s.Data.EntityMessages(t)
		s.count("drover_entity_messages_total", local, string(t), "local")
		s.count("drover_entity_messages_total", remote, string(t), "remote")
	}
}
