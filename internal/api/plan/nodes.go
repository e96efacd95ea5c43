package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// What a plan does to a node.
const (
	lost    = "lost"
	drained = "drained"
	added   = "added"
)

// node stands in for a member. It does at once what the coordinator asks, and decides nothing about placement.
type node struct {
	member  sharding.Member
	info    protocol.NodeInfo
	regions []protocol.RegionInfo
	coord   pluginapi.Coord
	change  string
	leaves  bool // it gives up its vote

	report   *protocol.NodeLoad // of the real node, or of the one that it is a copy of; nil if there is none
	reported spec.PlanUsageView // what that node held
	sent     uint64             // bytes of copies

	copiesOut, copiesIn int
}

// isUp is false for nil, which stands for an unknown node.
func (n *node) isUp() bool { return n != nil && n.change != lost }

// weight is 1 for the default capacity.
func (n *node) weight() float64 { return float64(cmp.Or(n.info.Capacity, 100)) / 100 }

func (s *simulation) restoreNodes() {
	regions := map[sharding.NodeID][]protocol.RegionInfo{}
	for _, t := range s.state.Types() {
		s.state.FiledRules(t, func(n sharding.NodeID, g *protocol.RegionInfo) { regions[n] = append(regions[n], *g) })
	}
	running := map[sharding.Member]coordinator.CapturedMember{}
	for _, m := range s.from.Leader.Members {
		running[m.Member] = m
	}
	for _, r := range s.state.Members() {
		m, isUp := running[r.Member]
		n := &node{member: r.Member, info: r.Info, regions: regions[r.Member.Node], coord: m.Coord, report: m.Report}
		if !isUp {
			n.change = lost
		} else if r.Draining {
			n.change = drained
		}
		s.insert(n)
	}
}

func (s *simulation) insert(n *node) {
	s.nodes, s.byMember[n.member] = append(s.nodes, n), n
	if store := n.info.Store; !store.IsZero() && !s.byStore[store].isUp() {
		s.byStore[store] = n
	}
}

func (s *simulation) register(n *node, owned []protocol.TypeShards) {
	s.step(coordinator.MemberSeen{Member: n.member, Coord: n.coord})
	m := &protocol.Register{Info: n.info, Regions: n.regions, Owned: owned, Applied: s.state.Revision()}
	if n.change == added && !n.info.Store.IsZero() {
		m.Count = &protocol.StoreCount{}
	}
	s.receive(n, m)
}

// renew renews the leases of all registered nodes, with their reports if there are any.
func (s *simulation) renew(reports map[*node]*protocol.NodeLoad) {
	s.renewAt = s.now.Add(max(s.leaseTTL()/2, backlogTick))
	for _, n := range s.nodes {
		s.receive(n, &protocol.Renew{Applied: s.state.Revision(), Load: reports[n]})
	}
}

func (s *simulation) leaseTTL() time.Duration {
	return time.Duration(s.state.Settings().LeaseTTL) * time.Millisecond
}

// execute carries out the coordinator's commands.
func (s *simulation) execute(commands []coordinator.Command) {
	var started batches[protocol.ShardEpoch]
	for _, c := range commands {
		if ask, is := c.(coordinator.AskStrategy); is {
			s.callStrategy(ask)
		}
		send, _ := c.(coordinator.Send)
		n := s.byMember[send.To]
		if !n.isUp() {
			continue
		}
		switch m := send.Message.(type) {
		case *protocol.StartShard:
			started.add(n, m.Type, protocol.ShardEpoch{Shard: m.Shard.Shard, Epoch: m.Shard.Epoch})
		case *protocol.HandOff:
			s.moves++
			s.receive(n, &protocol.HandOffComplete{Type: m.Type, Shard: m.Shard, Epoch: m.Epoch})
		case *protocol.KillShard:
			stopped := []protocol.ShardEpoch{{Shard: m.Shard, Epoch: m.Epoch}}
			s.receive(n, &protocol.ShardsStopped{Type: m.Type, Shards: stopped})
		case *protocol.RegisterAck:
			if n.change == added && len(m.Refused) > 0 {
				s.err = badRequest("the cluster refuses a new node: "+m.Refused[0].Detail, "check its zone")
			}
		}
	}
	for _, k := range started.keys {
		s.receive(k.from, &protocol.ShardStarted{Type: k.typ, Shards: started.items[k]})
	}
}

// batches collects items for one message per node and type, in a repeatable order.
type batches[T any] struct {
	keys  []batchKey
	items map[batchKey][]T
}

type batchKey struct {
	from *node
	typ  sharding.TypeName
}

func (b *batches[T]) add(from *node, t sharding.TypeName, item T) {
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

// hosts returns the nodes that are up, host some type and do not drain.
func (s *simulation) hosts() []*node {
	return filter(s.nodes, func(n *node) bool { return n.isUp() && n.change != drained && n.isHost() })
}

func (n *node) isHost() bool {
	return slices.ContainsFunc(n.regions, func(g protocol.RegionInfo) bool { return g.Hosts })
}
