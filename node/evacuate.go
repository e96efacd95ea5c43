package node

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// evacuate ends a node that leaves, once its state is on other nodes. That takes as long as the copying does, so it
// comes before the orderly end, which shutdown_timeout bounds.
func (n *Node) evacuate(ctx context.Context) {
	defer n.endForGood()
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	drains := func(m protocol.MemberRecord) bool { return m.Member == n.self && m.Draining }
	told := false
	for ; n.hasStateToMove(); told = true {
		if !told {
			n.log.Info("this node leaves once its state is on other nodes", "hint", "drover cluster migrations")
		}
		if !slices.ContainsFunc(n.peers.Registered(), drains) {
			if err := (api{n}).Drain(ctx, n.self.Node, true); err != nil {
				n.log.Warn("the drain before the leave has not begun yet", "error", err)
			}
		}
		select {
		case <-tick.C:
		case <-n.ended:
			return
		}
	}
	if told {
		select {
		case <-time.After(emptyFor):
		case <-n.ended:
		}
	}
}

// emptyFor is how long a node stays once its state has left, so that whoever waits for the leave sees it empty.
const emptyFor = time.Second

// hasStateToMove says that this node's store has a shard that another node could take, or stands in for a standby
// that is being made.
func (n *Node) hasStateToMove() bool {
	if n.copies == nil || n.data.Authority().Active < protocol.VersionOfCopies {
		return false
	}
	names := n.storeNames()
	for _, t := range n.cfg.Types {
		name := sharding.TypeName(t.Name)
		takes := func(m protocol.MemberRecord) bool {
			return m.Member.Node != n.self.Node && !m.Draining && slices.Contains(m.Hosts, name)
		}
		isKept := persistenceOf(t, n.kinds[t.Entity]) == protocol.PersistEmbedded
		if !isKept || !slices.ContainsFunc(n.peers.Registered(), takes) {
			continue
		}
		shards, _ := n.data.Records(name)
		for s := range homes(shards) {
			if whereIs(*s) == n.self.Node || names.standby(s) == n.self.Node && !s.Copies.Joiner().IsZero() {
				return true
			}
		}
	}
	return false
}
