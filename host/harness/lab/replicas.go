package lab

import (
	"context"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Standby2 says that a node holds the second in-sync standby of shards. Give them the first with Standby.
func (c *Cluster) Standby2(node string, shards ...uint32) *Cluster {
	if n := c.node(node); c.has(shards) {
		if c.s.Standby2 == nil {
			c.s.Standby2 = slices.Repeat([]uint32{pluginapi.NoOwner}, len(c.s.Owners))
		}
		for _, shard := range shards {
			c.s.Standby2[shard] = uint32(n)
		}
	}
	return c
}

// Joining says that standbys of shards are being copied to a node, and are not in sync yet.
func (c *Cluster) Joining(node string, shards ...uint32) *Cluster {
	if n := c.node(node); n != pluginapi.NoTarget && c.has(shards) {
		for _, shard := range shards {
			c.s.Joining = append(c.s.Joining, pluginapi.Pin{Shard: shard, Node: n})
		}
	}
	return c
}

// standbysOf lists the standby moves of a plan, or the standbys that come with homes. It keeps nil and empty apart.
func standbysOf(plan *pluginapi.Plan, homes *pluginapi.Homes, snap *pluginapi.Snapshot, shards []uint32) (out []Move) {
	if plan.Standbys != nil {
		out = make([]Move, 0, len(plan.Standbys))
	}
	for _, m := range plan.Standbys {
		out = append(out, Move{Shard: m.Shard, From: snap.Nodes[m.From].Name, To: snap.Nodes[m.To].Name})
	}
	for i, nodes := range homes.Standbys {
		for _, node := range nodes {
			out = append(out, Move{Shard: shards[i], To: snap.Nodes[node].Name})
		}
	}
	return out
}

// placeStandbys carries out Answer.Standbys at once. Those of an allocate go to shards that have a home and no standby,
// as far as the cluster has a first and a second standby at all.
func (c *Cluster) placeStandbys(moves []Move) {
	holder := func(column []uint32, shard uint32) string {
		if int(shard) >= len(column) || column[shard] == pluginapi.NoOwner {
			return ""
		}
		return c.name(int(column[shard]))
	}
	placed := map[uint32]bool{}
	for _, m := range moves {
		first, second := holder(c.s.Standby, m.Shard), holder(c.s.Standby2, m.Shard)
		switch {
		case c.s.Standby == nil || c.Owner(m.Shard) == "" || c.Owner(m.Shard) == m.To:
		case m.From == first:
			c.Standby(m.To, m.Shard)
			placed[m.Shard] = true
		case c.s.Standby2 != nil && m.From == second && (m.From != "" || placed[m.Shard]):
			c.Standby2(m.To, m.Shard)
		}
	}
}

// compactStandbys makes the second standby the first where the first is gone, as the contract has it.
func (c *Cluster) compactStandbys() {
	for shard, second := range c.s.Standby2 {
		if c.s.Standby != nil && c.s.Standby[shard] == pluginapi.NoOwner {
			c.s.Standby[shard], c.s.Standby2[shard] = second, pluginapi.NoOwner
		}
	}
}

// without returns the moves of a that b does not have.
func without(a, b []Move) []Move {
	has := make(map[Move]bool, len(b))
	for _, m := range b {
		has[m] = true
	}
	return slices.DeleteFunc(append([]Move{}, a...), func(m Move) bool { return has[m] })
}

// DecidesStandbyMoves checks that a rebalance answers these standby moves, in this order.
func (s *Strategy) DecidesStandbyMoves(ctx context.Context, c *Cluster, want ...Move) error {
	a, err := s.Rebalance(ctx, c)
	if err != nil {
		return err
	}
	if err := s.Accept(c, nil, a); err != nil {
		return err
	}
	if !sameMoves(a.Standbys, want) {
		return s.fault(CheckMoves, c, a, "standbys: "+listText(texts(want)), "unexpected standby moves")
	}
	return nil
}

// standbys returns a column for each standby that a shard is to have.
func (c *Cluster) standbys() [][]uint32 {
	switch s := &c.s; {
	case s.Standby == nil:
		return nil
	case s.Standby2 == nil:
		return [][]uint32{s.Standby}
	default:
		return [][]uint32{s.Standby, s.Standby2}
	}
}
