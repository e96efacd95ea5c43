package peers

import (
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Volumes maps the ID of a volume to the node that has it.
type Volumes map[sharding.Incarnation]sharding.NodeID

// Volumes returns the volumes of the registered members. A node that has come back with a new disk is registered twice
// until its old lease expires, and only the running process counts.
func (p *Peers) Volumes() Volumes { return p.volumes(false) }

// RunningVolumes leaves out the volumes of all members that have stopped or failed, too.
func (p *Peers) RunningVolumes() Volumes { return p.volumes(true) }

func (p *Peers) volumes(onlyRunning bool) Volumes {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen, processes := p.seen(), map[sharding.NodeID]int{}
	for _, m := range p.registered {
		processes[m.Member.Node]++
	}
	names := Volumes{}
	for _, m := range p.registered {
		status, known := seen[m.Member]
		runs := m.Member == p.self || m.Member.Node != p.self.Node && known && status == gossip.Up
		if runs || !onlyRunning && processes[m.Member.Node] == 1 {
			names[m.Info.Store] = m.Member.Node
		}
	}
	delete(names, sharding.Incarnation{})
	return names
}

// AppendStandbys appends the registered nodes that have an in-sync replica of a shard and do not own it. The planned
// standbys come first. The others stand in while a standby is being built, or because min_replicas needs them.
func (names Volumes) AppendStandbys(nodes []sharding.NodeID, s *protocol.ShardRecord) []sharding.NodeID {
	c := s.Copies
	if c == nil || c.Standby.IsZero() && c.Min <= 1 { // a second replica is that of a move
		return nodes
	}
	for _, planned := range [...]bool{true, false} {
		for _, store := range c.Set {
			if node := names[store]; c.IsStandby(store) == planned && node != "" && node != s.Owner.Node {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

// Standby returns the first node of AppendStandbys, or "".
func (names Volumes) Standby(s *protocol.ShardRecord) sharding.NodeID {
	var room [protocol.MaxStandbys + 1]sharding.NodeID
	if nodes := names.AppendStandbys(room[:0], s); len(nodes) > 0 {
		return nodes[0]
	}
	return ""
}

// InSync counts the in-sync replicas of an allocated shard on registered nodes, including the owner's.
func (names Volumes) InSync(s *protocol.ShardRecord) (count int) {
	if s.Copies == nil {
		if s.Owner.IsZero() {
			return 0
		}
		return 1
	}
	for _, store := range s.Copies.Set {
		if names[store] != "" {
			count++
		}
	}
	return count
}
