package events

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// tellReplicas reports replicas that leave their sets because of a fault, and owners that resign. It returns the shards
// of the latter. A replica that is absent, or on a disk that is known to fail, gets no event: its node has one.
func (n *Narrator) tellReplicas(e *protocol.Entry, r coordinator.Result) map[metadata.TypeShard]bool {
	if e.Kind != protocol.KindChangeSets && e.Kind != protocol.KindEvictStore {
		return nil
	}
	var groups []Event
	add := func(like Event, s Step) {
		i := slices.IndexFunc(groups, func(g Event) bool {
			return g.Kind == like.Kind && g.Type == like.Type && g.Node == like.Node && g.Why == like.Why
		})
		if i < 0 {
			i, groups = len(groups), append(groups, like)
		}
		groups[i].add(s)
	}
	changes := map[sharding.ShardID]*protocol.SetChange{}
	if e.ChangeSets != nil {
		for i, ch := range e.ChangeSets.Changes {
			changes[ch.Shard] = &e.ChangeSets.Changes[i]
		}
	}
	resigned := map[metadata.TypeShard]bool{}
	for _, ts := range r.Touched {
		s, _ := n.State().Shard(ts.Type, ts.Shard)
		c, ch := s.Copies, changes[ts.Shard]
		if c == nil || c.Min == 0 { // before cluster version 5, absence looks like a fault
			continue
		}
		setChanged, owner := c.Number == n.next.Index, s.Owner.Node
		switch {
		case ch == nil:
			why := "The node came back with an empty, outdated or different disk."
			add(Event{Kind: ReplicasDropped, Type: ts.Type, Why: why}, Step{Shard: ts.Shard})
		case !ch.Heir.IsZero() || !ch.Failed.IsZero() && n.nodeOf(ch.Failed) == owner:
			resigned[ts] = true
			add(Event{Kind: OwnerResigned, Type: ts.Type, Node: owner, Why: reported(ch.Why)},
				Step{Shard: ts.Shard, From: owner, To: n.nodeOf(cmp.Or(ch.Heir, ch.Set[0]))})
		case setChanged && !ch.Failed.IsZero() && !ch.Absent && !n.hasDiskFault(ch.Failed):
			node := n.nodeOf(ch.Failed)
			add(Event{Kind: ReplicasDropped, Type: ts.Type, Node: node, Why: reported(ch.Why)},
				Step{Shard: ts.Shard, From: node})
		}
		if setChanged && c.BelowMin() && !c.Fresh {
			why := "Writes resume when there are min_replicas in-sync replicas again."
			add(Event{Kind: ShardsBlocked, Type: ts.Type, Why: why}, Step{Shard: ts.Shard, From: owner, To: owner})
		}
	}
	for _, g := range groups {
		g.Text = whatReplicasDo(&g)
		n.tell(g)
	}
	return resigned
}

// nodeOf returns the registered node that has a volume, or "".
func (n *Narrator) nodeOf(store sharding.Incarnation) sharding.NodeID {
	for _, m := range n.members {
		if m.Info.Store == store {
			return m.Member.Node
		}
	}
	return ""
}

func (n *Narrator) hasDiskFault(store sharding.Incarnation) bool {
	return slices.ContainsFunc(n.members, func(m protocol.MemberRecord) bool {
		return m.Info.Store == store && m.Conditions.Has(protocol.FaultDisk)
	})
}

func reported(why string) string { return fmt.Sprintf("Reason: %.400s.", why) }

func whatReplicasDo(e *Event) string {
	shards := fmt.Sprintf("%d shards of %s", e.Count, e.Type)
	if e.Count == 1 {
		shards = fmt.Sprintf("shard %d of %s", e.Shards[0].Shard, e.Type)
	}
	switch {
	case e.Kind == OwnerResigned:
		return fmt.Sprintf("Node %s is handing over %s.", e.Node, shards)
	case e.Kind == ShardsBlocked:
		return fmt.Sprintf("Writes to %s are blocked.", shards)
	case e.Node == "":
		return fmt.Sprintf("A node was removed from the in-sync replicas of %s.", shards)
	}
	return fmt.Sprintf("Node %s was removed from the in-sync replicas of %s.", e.Node, shards)
}
