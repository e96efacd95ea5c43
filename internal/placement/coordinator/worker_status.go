package coordinator

import (
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// WorkerLosses returns the recent losses of a worker type, or nil. The log's time stands still without workers, so it
// takes this server's.
func (m *Machine) WorkerLosses(t *metadata.Type) *metadata.WorkerLosses { return t.Losses(m.wall) }

// ShardTrouble returns fleet.Fleet.Trouble. It is empty unless this server leads, and the type is a worker type.
func (m *Machine) ShardTrouble(name sharding.TypeName, shard sharding.ShardID) fleet.Trouble {
	if f := m.rounds.fleets[name]; f != nil {
		return f.Trouble(m.at, uint32(shard))
	}
	return ""
}

// ShardServed is likewise for fleet.Fleet.Served.
func (m *Machine) ShardServed(name sharding.TypeName, shard sharding.ShardID) bool {
	f := m.rounds.fleets[name]
	return f != nil && f.Served(uint32(shard))
}

// ShardDelay is likewise for fleet.Fleet.Delay.
func (m *Machine) ShardDelay(name sharding.TypeName, shard sharding.ShardID) string {
	if f := m.rounds.fleets[name]; f != nil {
		return f.Delay(m.at, uint32(shard))
	}
	return ""
}

// checkUndrain refuses to end the drain of a worker if that would change nothing, because no operator has caused it.
func checkUndrain(t *metadata.Type, slot uint32) Result {
	switch w := t.Node(slot); {
	case w.Ends:
		return refuse(CodeConflict, "worker %s drains because its process is ending: start it again", w.Member.Node)
	case w.DrainsByRule || w.Forbidden && !w.Drains:
		return refuse(CodeConflict, "worker %s gets no shards because the rule require of %s forbids it: change its "+
			"zone or tags, or the rule with drover cluster set", w.Member.Node, t.Name())
	}
	return Result{}
}
