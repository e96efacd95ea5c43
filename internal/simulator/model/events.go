package model

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The events of a round go straight into the log, without running the scheduler: see rounds.go.

// NodeSpec describes a running node of a cluster from New.
type NodeSpec struct {
	Name     sharding.NodeID
	Info     protocol.NodeInfo
	Coord    pluginapi.Coord
	Draining bool
	Excluded bool // it keeps its shards, and gets no more
	Silent   bool // see Node.Silent
}

// apply commits an entry that the coordinator has not proposed.
func (m *Model) apply(e protocol.Entry) coordinator.Result {
	e.Term, e.Now, m.eventRound = m.term, m.wall(), m.round
	m.commitEntry(&e, true)
	return m.Machine.LastResult()
}

// Node returns the node of a name, or nil.
func (m *Model) Node(name sharding.NodeID) *Node {
	k := slices.IndexFunc(m.Nodes, func(n *Node) bool { return n.Member.Node == name })
	if k < 0 {
		return nil
	}
	return m.Nodes[k]
}

// SetNode adds an empty node, changes a running one, or starts a stopped one.
func (m *Model) SetNode(to NodeSpec) *Node {
	n := m.Node(to.Name)
	if n == nil {
		n = &Node{Member: sharding.Member{Node: to.Name}, regions: m.regions, stopped: true}
		n.Info.Store = incarnationOf(fmt.Sprint("store ", to.Name, " ", m.removed))
		m.Nodes, m.byStore[n.Info.Store] = append(m.Nodes, n), n
	}
	to.Info.Store, to.Info.MaxWire = n.Info.Store, protocol.Version
	n.Info, n.coord, n.status, n.Silent = to.Info, to.Coord, coordinator.MemberUp, to.Silent
	if to.Excluded {
		n.status = coordinator.MemberLeft
	}
	m.Start(n)
	drain := &protocol.SetDrain{Member: n.Member, On: to.Draining}
	m.apply(protocol.Entry{Kind: protocol.KindSetDrain, SetDrain: drain})
	return n
}

// Start registers a node. If it was stopped, it returns as a new process with its old store.
func (m *Model) Start(n *Node) {
	if n.stopped {
		delete(m.ByMember, n.Member)
		n.Member.Incarnation = incarnationOf(fmt.Sprint(n.Member.Node, m.State.Index()))
		n.Change, n.stopped, m.ByMember[n.Member] = "", false, n
	}
	body := &protocol.RegisterNode{Member: n.Member, Info: n.Info, Regions: n.regions}
	m.apply(protocol.Entry{Kind: protocol.KindRegister, Register: body})
	m.afterEvents = append(m.afterEvents, func() {
		if !n.stopped {
			m.register(n, nil)
		}
	})
}

// Stop ends a node's lease. Its shards go to their standbys, or wait for it.
func (m *Model) Stop(n *Node) {
	for t, r := range m.Shards {
		if r.Owner == n.Member {
			t.Shard(r.Shard).lastStore = n.Info.Store
		} else if r.Copies.Has(n.Info.Store) {
			m.touched = append(m.touched, metadata.TypeShard{Type: t.Name, Shard: r.Shard})
		}
	}
	n.Change, n.stopped = Lost, true
	body := &protocol.Deregister{Member: n.Member, Cause: protocol.CauseLapsed}
	m.apply(protocol.Entry{Kind: protocol.KindDeregister, Deregister: body})
}

// Remove stops a node for good. Shards that have no other replica start empty, as after drover shard recover.
func (m *Model) Remove(n *Node) {
	m.Stop(n)
	m.Nodes = filter(m.Nodes, func(other *Node) bool { return other != n })
	delete(m.byStore, n.Info.Store)
	m.removed++
	exists := func(store sharding.Incarnation) bool { return m.byStore[store] != nil }
	givenUp := map[sharding.Incarnation]bool{}
	for t, r := range m.Shards {
		stores := []sharding.Incarnation{t.Shard(r.Shard).lastStore}
		if r.Copies != nil {
			stores = r.Copies.Set
		}
		if !r.Owner.IsZero() || slices.ContainsFunc(stores, exists) {
			continue
		}
		for _, store := range stores {
			if !givenUp[store] {
				givenUp[store] = true
				body := &protocol.GiveUpStore{Store: store}
				m.apply(protocol.Entry{Kind: protocol.KindGiveUpStore, GiveUpStore: body})
			}
		}
	}
}

// Reelect starts a new term, in which the leader knows only the log and the nodes' reports.
func (m *Model) Reelect() {
	m.eventRound = m.round
	m.afterEvents = append(m.afterEvents, func() {
		m.term, m.proposals, m.delayed, m.commands = m.term+1, nil, nil, nil
		m.step(coordinator.Deposed{})
		m.strategies.ResetMemos()
		m.Elect()
	})
}

// RequestUnusedShard has a node ask for the first shard that has never had an owner, if there is one, as for a message.
func (m *Model) RequestUnusedShard(t sharding.TypeName, from *Node) {
	for i, sh := range m.Types[t].shards {
		id := sharding.ShardID(i)
		if r, _ := m.State.Shard(t, id); r.Epoch == 0 && sh.Exists {
			ask := &protocol.GetShardHome{Type: t, Shards: []sharding.ShardID{id}}
			m.afterEvents = append(m.afterEvents, func() { m.receive(from, ask) })
			return
		}
	}
}

// RequestShards has a host ask for every shard without an owner, as for messages, except for some in ascending order.
func (m *Model) RequestShards(t sharding.TypeName, except []uint32) {
	ask := &protocol.GetShardHome{Type: t}
	for i := range m.Types[t].shards {
		r, _ := m.State.Shard(t, sharding.ShardID(i))
		_, excepted := slices.BinarySearch(except, uint32(i))
		if !excepted && !m.ByMember[r.Owner].IsUp() {
			ask.Shards = append(ask.Shards, sharding.ShardID(i))
		}
	}
	if hosts := m.Hosts(); len(hosts) > 0 && len(ask.Shards) > 0 {
		m.afterEvents = append(m.afterEvents, func() { m.receive(hosts[0], ask) })
	}
}

// AwaitedNode returns a node with a replica of a shard that has no owner, or "".
func (m *Model) AwaitedNode(t sharding.TypeName, shard uint32) sharding.NodeID {
	r, _ := m.State.Shard(t, sharding.ShardID(shard))
	for _, n := range m.Nodes {
		if r.Copies.Has(n.Info.Store) {
			return n.Member.Node
		}
	}
	return ""
}

// Pin keeps a shard on a node, unless a rule forbids that. The empty name removes the pin.
func (m *Model) Pin(t sharding.TypeName, shard uint32, node sharding.NodeID) {
	body := &protocol.PinShard{Type: t, Shard: sharding.ShardID(shard), Node: node}
	m.apply(protocol.Entry{Kind: protocol.KindPinShard, PinShard: body})
}

// SetRule sets a placement rule, even if too few nodes match it.
func (m *Model) SetRule(t sharding.TypeName, rule string, selectors ...string) {
	body := &protocol.SetRule{Type: t, Rule: rule, Selectors: selectors, Force: true}
	r := m.apply(protocol.Entry{Kind: protocol.KindSetRule, SetRule: body})
	if r.Code != "" && m.Err == nil {
		m.Err = &InputError{Detail: r.Detail}
	}
}

// StartMove moves a shard as an operator does, if that is possible.
func (m *Model) StartMove(t sharding.TypeName, shard uint32, to *Node) {
	r, _ := m.State.Shard(t, sharding.ShardID(shard))
	m.apply(protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: &protocol.PlanMoves{
		Type: t, Decision: protocol.Decision{Cause: protocol.CauseOperator},
		Moves: []protocol.Move{{Shard: r.Shard, From: r.Owner, Epoch: r.Epoch, Target: to.Member}},
	}})
}
