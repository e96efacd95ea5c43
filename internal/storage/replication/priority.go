package replication

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A join that restores a shard's redundancy does not wait for less important ones, at the sender or at the receiver:
//
//   - Slots: only joins of its own or a higher priority count against Config.MaxJoins.
//   - Rate: while it transfers a snapshot, joins of a lower priority slow down to a piece every yieldInterval. Their
//     sender reads the pieces that slowly, and their receiver acknowledges them that slowly.
//
// The slower joins keep their progress, and never reach a timeout. A priority follows the shard map, so a move gains
// one when its shard loses a replica.
type priority uint8

const (
	routine     priority = iota // a move, or a replica of a shard that has at least two
	draining                    // it replaces a replica on a draining node, which may stop soon
	lastReplica                 // the shard is to have a standby, and has only the owner's replica
	blocking                    // the shard's writes are blocked until the join is over
	priorities
)

func (m *Machine) priorityOf(c *protocol.Copies) priority {
	switch {
	case c.Fresh: // it has nothing to lose
		return routine
	case c.BelowMin():
		return blocking
	case len(c.Set) == 1 && !c.Standby.IsZero():
		return lastReplica
	case slices.ContainsFunc(c.Set, func(store sharding.Incarnation) bool { return m.draining[store] }):
		return draining
	}
	return routine
}

// joinPriority returns the priority at the sender, which alone knows of a stalled replica that the minimum needs.
func (m *Machine) joinPriority(j *join) priority {
	s := j.shard
	if j.isOver() {
		return routine
	}
	if s.replicas.BelowMin() || slices.ContainsFunc(s.owner.peers, func(p *peer) bool { return p.retained }) {
		return blocking
	}
	return m.priorityOf(s.replicas)
}

// fillPriority returns the priority at the receiver.
func (m *Machine) fillPriority(s *shard) priority {
	if s.follower.blocking {
		return blocking
	}
	return m.priorityOf(s.replicas)
}

func (m *Machine) yieldInterval() time.Duration { return m.longTimeout() / 4 }

// isFilling reports whether a shard has a slot at the receiver. A snapshot loses it once it is silent, its task has
// ended, or its sender no longer owns the shard.
func (m *Machine) isFilling(s *shard) bool {
	return s.follower.filling && s.replicas.Joiner() == m.cfg.Store && s.follower.offered.term.Epoch >= s.epoch &&
		s.follower.task == s.replicas.Task && !m.elapsed(s.follower.heardAt, m.longTimeout())
}

// countIncoming returns the number of incoming snapshots with at least the given priority.
func (m *Machine) countIncoming(least priority) (count int) {
	for _, s := range m.filling {
		if m.isFilling(s) && m.fillPriority(s) >= least {
			count++
		}
	}
	return count
}

// scanYields reports whether the sender has to wait before it reads a join's next piece.
func (m *Machine) scanYields(j *join) bool {
	own := m.joinPriority(j)
	outranks := func(o *join) bool { return o.stage == Filling && m.joinPriority(o) > own }
	return m.now < j.scannedAt.Add(m.yieldInterval()) && slices.ContainsFunc(m.joins.large.running, outranks)
}

// ackYields reports whether the receiver has to wait before it acknowledges a shard's pieces.
func (m *Machine) ackYields(s *shard) bool {
	return s.follower.filling && m.now < s.follower.ackedAt.Add(m.yieldInterval()) &&
		m.countIncoming(m.fillPriority(s)+1) > 0
}

// delayedAck is the acknowledgement of pieces that ackYields has held back.
type delayedAck struct {
	ack     Send             // it has no Message if none is held back
	ackedAt sharding.Instant // when the latest one was released
}

// ackPieces returns what is to follow a write: the acknowledgement that is due, or nothing.
func (m *Machine) ackPieces(s *shard) pendingWrite {
	c := &s.follower
	if m.ackYields(s) {
		m.watch(s)
		return pendingWrite{}
	}
	then := pendingWrite{reply: c.ack}
	c.delayedAck = delayedAck{ackedAt: m.now}
	return then
}

// reviewAck sends a delayed acknowledgement once it is due.
func (m *Machine) reviewAck(s *shard) {
	if s.follower.ack.Message == nil || !s.follower.filling {
		return
	}
	then := m.ackPieces(s)
	if then.reply.Message != nil {
		m.write(s, &Write{Lazy: true}, then) // it follows the writes of the pieces
	}
}
