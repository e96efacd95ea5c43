package model

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Simulated workers make no calls. The model appends the entries that their calls would have caused, and gives the
// leader their load as if they were nodes. A worker starts and stops its shards at once.

// workerType returns nil unless the state has a worker type of that name.
func (m *Model) workerType(name sharding.TypeName) *metadata.Type {
	if t := m.State.Type(name); t != nil && t.HasWorkers() {
		return t
	}
	return nil
}

func (m *Model) restoreWorkers() {
	running := map[sharding.Member]*protocol.NodeLoad{}
	for _, member := range m.from.Members {
		running[member.Member] = member.Report
	}
	for _, name := range m.State.Types() {
		t := m.workerType(name)
		for k := 0; t != nil && k < len(t.Slots()); k++ {
			seen := t.Node(t.Slots()[k])
			w := &Node{Member: seen.Member, Info: t.Cluster().Registration(seen.Slot).Info, WorksOn: name}
			w.Report = running[w.Member]
			if w.Report == nil && !seen.Ends {
				w.Change = Lost
			} else if seen.Drains && t.Resizing() == 0 {
				w.Change = Drained
			}
			m.Workers, m.ByMember[w.Member] = append(m.Workers, w), w
		}
	}
}

// Owners returns the workers of a worker type, and the nodes for any other name.
func (m *Model) Owners(name sharding.TypeName) []*Node {
	if m.workerType(name) == nil {
		return m.Nodes
	}
	return filter(m.Workers, func(w *Node) bool { return w.WorksOn == name })
}

// Accepting returns the running nodes or workers that may get shards of a type.
func (m *Model) Accepting(name sharding.TypeName) []*Node {
	t := m.workerType(name)
	return filter(m.Owners(name), func(n *Node) bool {
		if t != nil {
			return n.IsUp() && t.Eligible(n.Member)
		}
		r, _ := m.State.Member(n.Member)
		return n.IsUp() && r.Accepts(name)
	})
}

// NamedType returns nil unless the state has a named type of that name.
func (m *Model) NamedType(name sharding.TypeName) *metadata.Type {
	if t := m.State.Type(name); t != nil && t.Named() {
		return t
	}
	return nil
}

// IsForbidden reports whether a worker does not match the require of its type.
func (m *Model) IsForbidden(w *Node) bool { return m.workerType(w.WorksOn).NodeOf(w.Member).Forbidden }

// LeaseOf returns how long after its loss a node or a worker keeps its shards.
func (m *Model) LeaseOf(n *Node) time.Duration {
	if t := m.workerType(n.WorksOn); t != nil {
		return time.Duration(t.WorkerSettings().Lease) * time.Millisecond * 11 / 10
	}
	return m.LeaseTTL()
}

func (m *Model) proposeForWorkers(c protocol.WorkerChanges) {
	body := &protocol.UpdateWorkers{Types: []protocol.WorkerChanges{c}}
	m.proposals = append(m.proposals,
		&protocol.Entry{Term: m.term, Now: m.wall(), Kind: protocol.KindUpdateWorkers, UpdateWorkers: body})
}

func (m *Model) addWorker(w *Node) {
	w.Member.Incarnation = incarnationOf(string(w.WorksOn) + "/" + string(w.Member.Node))
	m.Workers, m.ByMember[w.Member] = append(m.Workers, w), w
	joined := []protocol.JoinedWorker{{Member: w.Member, Info: w.Info}}
	m.proposeForWorkers(protocol.WorkerChanges{Type: w.WorksOn, Joined: joined})
}

func (m *Model) expireWorkers() {
	for _, name := range m.State.Types() {
		c := protocol.WorkerChanges{Type: name}
		for _, w := range m.Workers {
			if w.WorksOn == name && !w.IsUp() {
				c.Expired = append(c.Expired, w.Member)
			}
		}
		if len(c.Expired) > 0 {
			m.proposeForWorkers(c)
		}
	}
}

// stopOnWorkers acknowledges the handoffs among some shards that have changed.
func (m *Model) stopOnWorkers(shards []metadata.TypeShard) {
	if len(m.Workers) == 0 {
		return
	}
	var stopped batches[protocol.ShardEpoch]
	seen := map[metadata.TypeShard]bool{}
	for _, ts := range shards {
		r, _ := m.State.Shard(ts.Type, ts.Shard)
		if m.Types[ts.Type].Workers && r.State != protocol.Homed && m.ByMember[r.Owner].IsUp() && !seen[ts] {
			seen[ts] = true
			stopped.add(nil, ts.Type, protocol.ShardEpoch{Shard: ts.Shard, Epoch: r.Epoch})
		}
	}
	m.Moves += len(seen)
	for _, k := range stopped.keys {
		m.proposeForWorkers(protocol.WorkerChanges{Type: k.typ, Stopped: stopped.items[k]})
	}
}

// followResizes replaces the shards of the types that have another number of them. Their load is unknown.
func (m *Model) followResizes(u *protocol.UpdateWorkers) {
	for _, c := range u.Types {
		count, _ := m.State.NumShards(c.Type)
		if t := m.Types[c.Type]; c.Resize && int(count) != len(t.shards) {
			t.shards, t.metrics, m.changedAt = nil, nil, m.now
			m.touched = slices.DeleteFunc(m.touched, func(ts metadata.TypeShard) bool { return ts.Type == c.Type })
			for i := range sharding.ShardID(count) {
				t.Shard(i).Exists = true
			}
		}
	}
}

// longestWorkerDelay returns for how long the settings of a worker type can delay a start.
func (m *Model) longestWorkerDelay() (longest time.Duration) {
	for _, name := range m.State.Types() {
		if t := m.workerType(name); t != nil {
			longest = max(longest, t.LongestKeepFor()+time.Duration(t.WorkerSettings().StartEvery)*time.Microsecond)
		}
	}
	return 2 * longest // the last ticks are long
}
