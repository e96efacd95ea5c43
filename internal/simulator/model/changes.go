package model

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Request makes an operator's request. Commit applies what the coordinator proposes for it.
func (m *Model) Request(q coordinator.Request) { m.step(coordinator.Requested{Request: q}) }

// ExpireLost ends the leases of the lost nodes and workers.
func (m *Model) ExpireLost() {
	m.expireWorkers()
	for _, n := range m.Nodes {
		if !n.IsUp() {
			m.proposals = append(m.proposals, &protocol.Entry{
				Term: m.term, Kind: protocol.KindDeregister,
				Deregister: &protocol.Deregister{Member: n.Member, Cause: protocol.CauseLapsed},
			})
		}
	}
	m.Commit()
}

// awaitLostLeases keeps the order of repairs and rebalances after a loss. A standby takes over at once, but a shard
// whose standbys are lost too keeps its owner until the lease expires. Only then does the scheduler begin its wait for
// that node, which delays rebalances. ExpireLost does both at once, so the difference is made up by a pause.
func (m *Model) awaitLostLeases() {
	waits := false
	for _, r := range m.Shards {
		waits = waits || r.Owner.IsZero() && r.Copies != nil && len(r.Copies.Set) > 1
	}
	if !waits || m.State.Paused() {
		return
	}
	m.apply(protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{On: true}})
	m.flush()
	m.tick(m.LeaseTTL())
	m.apply(protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{}})
	m.flush()
}

// Drain starts the drains of several nodes together, as the command does.
func (m *Model) Drain(nodes []*Node) {
	var names []sharding.NodeID
	for _, n := range nodes {
		names = append(names, n.Member.Node)
	}
	if r := m.State.CheckDrains(names); r.Code != "" {
		m.Refusals, nodes = append(m.Refusals, coordinator.Answer{Code: r.Code, Err: r.Detail}), nil
	}
	for _, n := range nodes {
		n.Change = Drained
		m.step(coordinator.Requested{Request: coordinator.DrainNode{Node: n.Member.Node, On: true}})
	}
	m.Commit()
}

// AddLike registers an empty node or worker in a zone. It has the configuration of another one.
func (m *Model) AddLike(like *Node, zone string) {
	n := *like
	n.Member.Node = unusedName(m.Owners(like.WorksOn))
	n.Member.Incarnation = incarnationOf(string(n.Member.Node))
	n.Change, n.Info.Zone, n.Info.Server = Added, zone, sharding.Incarnation{}
	if n.WorksOn != "" {
		m.addWorker(&n)
		return
	}
	if !n.Info.Store.IsZero() {
		n.Info.Store = n.Member.Incarnation
	}
	m.insert(&n)
	if m.inRounds {
		m.Start(&n)
	} else {
		m.register(&n, nil)
	}
}

// AwaitAdded advances the clock until the added nodes may get shards.
func (m *Model) AwaitAdded() {
	m.Commit()
	m.renew(m.reports())
	m.tick(max(m.from.Config.Settle, minTick))
}

func incarnationOf(text string) sharding.Incarnation {
	sum := sha256.Sum256([]byte(text))
	return sharding.Incarnation(sum[:])
}

func unusedName(nodes []*Node) sharding.NodeID {
	for k := len(filter(nodes, func(n *Node) bool { return n.Change == Added })) + 1; ; k++ {
		name := sharding.NodeID(fmt.Sprint("new-", k))
		if !slices.ContainsFunc(nodes, func(n *Node) bool { return n.Member.Node == name }) {
			return name
		}
	}
}
