package coordinator

import (
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// LastResult says what the last committed entry did, on leader and follower alike.
func (m *Machine) LastResult() Result { return m.lastResult }

// Unallocated counts the shards of a type that this leader has been asked to allocate, and has not yet.
func (m *Machine) Unallocated(t sharding.TypeName) int {
	if r := m.runs[t]; r != nil {
		return r.scheduler.Unallocated()
	}
	return 0
}

// WorkerFigures reports false unless this server leads, and the type is a worker type.
func (m *Machine) WorkerFigures(t sharding.TypeName) (fleet.Figures, bool) {
	if f := m.rounds.fleets[t]; f != nil {
		return f.Figures(m.at), true
	}
	return fleet.Figures{}, false
}

// Loads gives the last report of each node that has made one to this leader. Callers must not change the reports.
func (m *Machine) Loads() map[sharding.NodeID]*protocol.NodeLoad {
	loads := map[sharding.NodeID]*protocol.NodeLoad{}
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		if l := m.loads.Node(who); l != nil && m.state.Newest(who.Node) == n {
			loads[who.Node] = l
		}
	}
	return loads
}

// LastRebalance returns the reason that a type's strategy gave for its last plan in this term, and describes the
// shard's move if the copy budget deferred it.
func (m *Machine) LastRebalance(name sharding.TypeName, shard sharding.ShardID) (reason, deferred string) {
	if r := m.runs[name]; r != nil {
		return r.scheduler.LastRebalance(uint32(shard))
	}
	return "", ""
}
