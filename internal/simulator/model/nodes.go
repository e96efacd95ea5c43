package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The values of Node.Change.
const (
	Lost    = "lost"
	Drained = "drained"
	Added   = "added"
)

// Node stands in for a member. It does at once what the coordinator asks, and decides nothing about placement.
type Node struct {
	Member  sharding.Member
	Info    protocol.NodeInfo
	WorksOn sharding.TypeName // the type of a worker; empty for a node
	regions []protocol.RegionInfo
	coord   pluginapi.Coord
	Change  string
	Leaves  bool // it gives up its vote
	Silent  bool // its reports do not arrive, so a leader has its last one, or none
	stopped bool // it is lost, and the log knows that
	status  coordinator.MemberStatus

	// Saturation is what it reports of each type, unless it has a Report.
	Saturation []protocol.TypeLoad

	Report   *protocol.NodeLoad // of the real node, or of the one that it is a copy of; nil if there is none
	Reported Usage              // what that node held
	sent     uint64             // bytes of copies

	copiesOut, copiesIn int
}

// IsUp is false for nil, which stands for an unknown node.
func (n *Node) IsUp() bool { return n != nil && n.Change != Lost }

// Weight is 1 for the default capacity.
func (n *Node) Weight() float64 { return float64(cmp.Or(n.Info.Capacity, 100)) / 100 }

func (m *Model) restoreNodes() {
	regions := map[sharding.NodeID][]protocol.RegionInfo{}
	for _, t := range m.State.Types() {
		m.State.FiledRules(t, func(n sharding.NodeID, g *protocol.RegionInfo) { regions[n] = append(regions[n], *g) })
	}
	running := map[sharding.Member]coordinator.CapturedMember{}
	for _, member := range m.from.Members {
		running[member.Member] = member
	}
	for _, r := range m.State.Members() {
		seen, isUp := running[r.Member]
		n := &Node{Member: r.Member, Info: r.Info, regions: regions[r.Member.Node]}
		n.coord, n.Report = seen.Coord, seen.Report
		if !isUp {
			n.Change = Lost
		} else if r.Draining {
			n.Change = Drained
		}
		m.insert(n)
	}
}

func (m *Model) insert(n *Node) {
	m.Nodes, m.ByMember[n.Member] = append(m.Nodes, n), n
	if store := n.Info.Store; !store.IsZero() && !m.byStore[store].IsUp() {
		m.byStore[store] = n
	}
}

func (m *Model) register(n *Node, owned []protocol.TypeShards) {
	m.step(coordinator.MemberSeen{Member: n.Member, Coord: n.coord, Status: n.status})
	msg := &protocol.Register{Info: n.Info, Regions: n.regions, Owned: owned, Applied: m.State.Revision()}
	msg.Info.MaxWire = max(msg.Info.MaxWire, m.State.Version()) // Restore may have raised the version
	if n.Change == Added && !n.Info.Store.IsZero() {
		msg.Count = &protocol.StoreCount{}
	}
	m.receive(n, msg)
}

// renew renews the leases of all registered nodes, with their reports if there are any.
func (m *Model) renew(reports map[*Node]*protocol.NodeLoad) {
	m.renewAt = m.now.Add(max(m.LeaseTTL()/2, backlogTick))
	for _, n := range m.Nodes {
		if !n.stopped {
			m.receive(n, &protocol.Renew{Applied: m.State.Revision(), Load: reports[n]})
		}
	}
	for k := 0; reports != nil && k < len(m.Workers); k++ {
		if w := m.Workers[k]; reports[w] != nil {
			m.receive(w, &protocol.Renew{Load: reports[w]})
		}
	}
}

// LeaseTTL returns the duration of a lease.
func (m *Model) LeaseTTL() time.Duration {
	return time.Duration(m.State.Settings().LeaseTTL) * time.Millisecond
}

// execute carries out the coordinator's commands.
func (m *Model) execute(commands []coordinator.Command) {
	var started batches[protocol.ShardEpoch]
	for _, c := range commands {
		if ask, is := c.(coordinator.AskStrategy); is {
			m.callStrategy(ask)
		} else if ask, is := c.(coordinator.AskTerms); is {
			m.readTerms(ask)
		}
		send, _ := c.(coordinator.Send)
		n := m.ByMember[send.To]
		if !n.IsUp() {
			continue
		}
		switch msg := send.Message.(type) {
		case *protocol.StartShard:
			started.add(n, msg.Type, protocol.ShardEpoch{Shard: msg.Shard.Shard, Epoch: msg.Shard.Epoch})
		case *protocol.HandOff:
			if m.round < m.Types[msg.Type].Shard(msg.Shard).movedIn {
				continue // the coordinator repeats it
			}
			m.Moves++
			m.receive(n, &protocol.HandOffComplete{Type: msg.Type, Shard: msg.Shard, Epoch: msg.Epoch})
		case *protocol.KillShard:
			stopped := []protocol.ShardEpoch{{Shard: msg.Shard, Epoch: msg.Epoch}}
			m.receive(n, &protocol.ShardsStopped{Type: msg.Type, Shards: stopped})
		case *protocol.RegisterAck:
			if n.Change == Added && len(msg.Refused) > 0 {
				m.Err = &InputError{"the cluster refuses a new node: " + msg.Refused[0].Detail, "check its zone"}
			}
		}
	}
	for _, k := range started.keys {
		m.receive(k.from, &protocol.ShardStarted{Type: k.typ, Shards: started.items[k]})
	}
}

// batches collects items for one message per node and type, in a repeatable order.
type batches[T any] struct {
	keys  []batchKey
	items map[batchKey][]T
}

type batchKey struct {
	from *Node
	typ  sharding.TypeName
}

func (b *batches[T]) add(from *Node, t sharding.TypeName, item T) {
	if b.items == nil {
		b.items = map[batchKey][]T{}
	}
	k := batchKey{from, t}
	items := b.items[k]
	if items == nil {
		b.keys = append(b.keys, k)
	}
	b.items[k] = append(items, item)
}

// Hosts returns the nodes that are up, host some type and do not drain.
func (m *Model) Hosts() []*Node {
	return filter(m.Nodes, func(n *Node) bool { return n.IsUp() && n.Change != Drained && n.IsHost() })
}

// IsHost reports whether the node hosts any type.
func (n *Node) IsHost() bool {
	return slices.ContainsFunc(n.regions, func(g protocol.RegionInfo) bool { return g.Hosts })
}

// Labels returns what selectors match.
func (n *Node) Labels() selector.Labels {
	return selector.Labels{Name: string(n.Member.Node), Zone: n.Info.Zone, Tags: n.Info.Tags}
}
