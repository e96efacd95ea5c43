package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A node that restarts or recovers gets back the shards that its standbys took over. It still has their data, whereas
// the strategy would choose any shards, and have them copied.
//
// Copies.Preferred names the store until it owns the shard again, loses its replica, or the shard is moved on purpose.
// For a limited time, the strategy is not asked to rebalance while such a node is away, and again while it catches up.

const (
	regainEvery = 200 * time.Millisecond
	regainWaits = 30 * time.Second // that time, unless replace_after is shorter
)

// regaining is the leader's part in that.
type regaining struct {
	shards map[uint32]sharding.Incarnation // that have a preferred store
	next   sharding.Instant                // they are not looked at before
	since  sharding.Instant                // the strategy has waited
	away   int                             // how many of them belonged on an absent node at the last look
}

// notePreferred follows a change of the owner's store.
func (s *State) notePreferred(t *typeState, c *protocol.Copies, former, store sharding.Incarnation) {
	n := s.bringer(former, "")
	switch left := n == 0 || s.parts(n) || s.severityAt(t, n).sheds(); {
	case !s.hasMinimum() || !left || c.Preferred == store:
		c.Preferred = sharding.Incarnation{}
	case c.Preferred.IsZero():
		c.Preferred = former
	}
}

// tidyPreferred forgets a preferred store that has no replica any more.
func tidyPreferred(c *protocol.Copies) {
	if !c.Has(c.Preferred) && !c.IsStandby(c.Preferred) && !slices.Contains(c.Former, c.Preferred) {
		c.Preferred = sharding.Incarnation{}
	}
}

// mayRegain says that a member has the preferred store of a shard, and is in sync.
func (s *State) mayRegain(t *typeState, i uint32, who sharding.Member) bool {
	c := t.copiesAt(i)
	return c != nil && c.Has(c.Preferred) && c.Preferred == s.storeAt(s.lookup[who])
}

func (g *regaining) follow(i uint32, c *protocol.Copies) {
	if delete(g.shards, i); c != nil && !c.Preferred.IsZero() {
		g.shards[i] = c.Preferred
	}
}

// awaitsReturn says that the strategy has to wait.
func (m *Machine) awaitsReturn(r *run) bool {
	g, wait := &r.copying.regaining, min(regainWaits, cmp.Or(m.cfg.ReplaceAfter, regainWaits))
	return len(g.shards) > 0 && (g.since == 0 || m.at < g.since.Add(wait))
}

// driveRegain moves shards back to nodes that have returned.
func (m *Machine) driveRegain(r *run, t *typeState) {
	g := &r.copying.regaining
	if len(g.shards) == 0 || m.state.paused {
		g.since, g.away = 0, 0
		return
	}
	if r.phase != idle || m.at < g.next || m.overdue {
		return
	}
	moves, away := m.regainMoves(r, t)
	if g.since == 0 || len(moves) > 0 || away != g.away {
		g.since = m.at
	}
	m.charge(len(g.shards), costOfHost)
	g.next, g.away = m.at.Add(max(regainEvery, 50*pace(len(g.shards)))), away
	m.plan(r, t, protocol.Decision{Cause: protocol.CauseStore, Seq: t.strategy.seq}, moves)
}

// regainMoves returns the moves that can begin now, and counts the shards that belong on an absent node.
func (m *Machine) regainMoves(r *run, t *typeState) (moves []protocol.Move, away int) {
	s := m.state
	back := map[sharding.Incarnation]sharding.Member{}
	for _, who := range r.candidates {
		if s.fit(t, who) && !m.flaps(who) {
			back[s.storeAt(s.lookup[who])] = who
		}
	}
	var due []uint32
	for i, preferred := range r.copying.regaining.shards { // unordered: sorted below
		if _, is := back[preferred]; is {
			due = append(due, i)
		}
	}
	slices.Sort(due)
	away, room := len(r.copying.regaining.shards)-len(due), int(m.room(r, t))
	for _, i := range due {
		who := back[t.copies[i].Preferred]
		move := protocol.Move{
			Shard: sharding.ShardID(i), From: s.slots[t.owner[i]].member, Epoch: t.epoch[i], Target: who,
			Reason: "that node owned it before its restart or fault",
		}
		if len(moves) < room && s.mayRegain(t, i, who) && !m.isResting(r, i) && s.movable(t, i, move) {
			moves = append(moves, move)
		}
	}
	return moves, away
}
