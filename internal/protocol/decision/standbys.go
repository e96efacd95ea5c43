package decision

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// maxStandbys is how many standbys a shard can have.
const maxStandbys = 2

// CheckStandbyMoves is Checker.StandbyMoves for one answer.
func CheckStandbyMoves(s *pluginapi.Snapshot, plan pluginapi.Plan) ([]pluginapi.StandbyMove, error) {
	return new(Checker).StandbyMoves(s, plan)
}

// CheckStandbyHomes is Checker.StandbyHomes for one answer.
func CheckStandbyHomes(s *pluginapi.Snapshot, shards []uint32, homes pluginapi.Homes) error {
	return new(Checker).StandbyHomes(s, shards, homes)
}

// StandbyMoves checks every standby move of an answer to rebalance and returns the first s.MaxMoves of them. The
// result of a good answer is nil only if plan.Standbys is nil. A bad answer is refused whole. The error is an *Error.
func (c *Checker) StandbyMoves(s *pluginapi.Snapshot, plan pluginapi.Plan) ([]pluginapi.StandbyMove, error) {
	moves := plan.Standbys
	if len(moves) == 0 {
		return moves, nil
	}
	b := &c.board
	b.show(s)
	defer b.show(nil)
	c.seen = c.seen.empty(len(s.Owners))
	for _, m := range plan.Moves {
		c.seen.set(m.Shard)
	}
	if c.left == nil {
		c.left, c.joining = map[pluginapi.Pin]bool{}, map[pluginapi.Pin]bool{}
	}
	clear(c.left)
	clear(c.joining)
	for _, p := range s.Joining {
		c.joining[p] = true
	}
	for i, m := range moves {
		if err := c.standbyMove(m); err != nil {
			return nil, at(err, "standby move", i)
		}
		c.left[pluginapi.Pin{Shard: m.Shard, Node: m.From}] = true
		c.joining[pluginapi.Pin{Shard: m.Shard, Node: m.To}] = true
	}
	return moves[:min(uint64(len(moves)), s.MaxMoves)], nil
}

// standbyMove checks a move against the snapshot and the earlier moves of the answer.
func (c *Checker) standbyMove(m pluginapi.StandbyMove) error {
	b, shard := &c.board, m.Shard
	switch {
	case shard >= b.NumShards():
		return unknownShard(b, shard, m.To)
	case b.Busy(shard):
		return refuse(Busy, shard, m.To, "shard %d is in handoff", shard)
	case b.Waiting(shard):
		return refuse(Waiting, shard, m.To, "shard %d waits for a node that is away", shard)
	case b.Owner(shard) == pluginapi.NoTarget:
		return refuse(Homeless, shard, m.To, "shard %d has no owner to copy from", shard)
	case c.seen.has(shard):
		return refuse(OwnerMoved, shard, m.To, "the owner of shard %d is moved in the same answer", shard)
	case m.From < 0 || m.From >= b.NumNodes():
		return refuse(NotStandby, shard, m.To, "shard %d from node %d: there are nodes 0 to %d", shard, m.From,
			b.NumNodes()-1)
	case !b.inSync(shard, m.From):
		return refuse(NotStandby, shard, m.To, "%s holds no in-sync standby of shard %d", b.NodeName(m.From), shard)
	case c.left[pluginapi.Pin{Shard: shard, Node: m.From}]:
		return refuse(Duplicate, shard, m.To, "the standby of shard %d on %s is moved twice", shard,
			b.NodeName(m.From))
	}
	if err := checkTarget(b, shard, m.To); err != nil {
		return err
	}
	if b.Owner(shard) == m.To || b.inSync(shard, m.To) || c.joining[pluginapi.Pin{Shard: shard, Node: m.To}] {
		return hasReplica(b, shard, m.To)
	}
	return nil
}

// StandbyHomes checks the standbys of an answer to allocate: none, or for each shard at most two distinct candidates
// other than its home. The error is an *Error.
func (c *Checker) StandbyHomes(s *pluginapi.Snapshot, shards []uint32, homes pluginapi.Homes) error {
	if len(homes.Standbys) == 0 {
		return nil
	}
	if len(homes.Standbys) != len(shards) || len(homes.Nodes) != len(shards) {
		return refuse(WrongLength, 0, pluginapi.NoTarget, "%d homes and %d lists of standbys for %d shards",
			len(homes.Nodes), len(homes.Standbys), len(shards))
	}
	b := &c.board
	b.show(s)
	defer b.show(nil)
	for i, shard := range shards {
		if err := checkStandbys(b, shard, homes.Nodes[i], homes.Standbys[i]); err != nil {
			return at(err, "standbys", i)
		}
	}
	return nil
}

func checkStandbys(v View, shard uint32, home int, standbys []int) error {
	if len(standbys) > maxStandbys {
		return refuse(WrongLength, shard, pluginapi.NoTarget, "shard %d has %d standbys: at most %d are allowed", shard,
			len(standbys), maxStandbys)
	}
	for i, node := range standbys {
		if err := CheckHome(v, shard, node); err != nil {
			return err
		}
		if node == home || slices.Contains(standbys[:i], node) {
			return hasReplica(v, shard, node)
		}
	}
	return nil
}

func hasReplica(v View, shard uint32, node int) error {
	return refuse(HasReplica, shard, node, "%s would hold two replicas of shard %d", v.NodeName(node), shard)
}

// inSync tells whether the node holds an in-sync standby of the shard.
func (b *board) inSync(shard uint32, node int) bool {
	holds := func(column []uint32) bool { return int(shard) < len(column) && column[shard] == uint32(node) }
	return holds(b.s.Standby) || holds(b.s.Standby2)
}
