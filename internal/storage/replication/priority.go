package replication

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A join that restores a shard's redundancy does not wait for less important ones, at the sender or at the receiver:
//
//   - Slots: only joins of its own or a higher priority count against Config.AtOnce.
//   - Rate: while it transfers a snapshot, joins of a lower priority slow down to a piece every yieldInterval. Their
//     sender reads the pieces that slowly, and their receiver acknowledges them that slowly.
//
// The slower joins keep their progress, and never reach a timeout. A priority follows the shard map, so a move gains
// one when its shard loses a replica.
type priority uint8

const (
	routine     priority = iota // a move, or a replica of a shard that has at least two
	draining                    // it replaces a replica on a node that drains, and that may have little time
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
	if s.copies.BelowMin() || slices.ContainsFunc(s.owner.peers, func(p *peer) bool { return p.retained }) {
		return blocking
	}
	return m.priorityOf(s.copies)
}

// fillPriority returns the priority at the receiver.
func (m *Machine) fillPriority(s *shard) priority {
	if s.copy.blocking {
		return blocking
	}
	return m.priorityOf(s.copies)
}

func (m *Machine) yieldInterval() time.Duration { return m.grace() / 4 }

// isFilling reports whether a shard has a slot at the receiver. A snapshot loses it once it is silent, its task has
// ended, or its sender no longer owns the shard.
func (m *Machine) isFilling(s *shard) bool {
	return s.copy.fills && s.copies.Joiner() == m.cfg.Store && s.copy.offered.term.Epoch >= s.epoch &&
		s.copy.task == s.copies.Task && !m.waited(s.copy.heard, m.grace())
}

// fillsFrom counts the incoming snapshots with at least a priority.
func (m *Machine) fillsFrom(least priority) (count int) {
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
	return m.at < j.scannedAt.Add(m.yieldInterval()) && slices.ContainsFunc(m.joins.large.running, outranks)
}

// ackYields reports whether the receiver has to wait before it acknowledges a shard's pieces.
func (m *Machine) ackYields(s *shard) bool {
	return s.copy.fills && m.at < s.copy.ackedAt.Add(m.yieldInterval()) && m.fillsFrom(m.fillPriority(s)+1) > 0
}

// delayedAck is the acknowledgement of pieces that ackYields has held back.
type delayedAck struct {
	ack     Send             // it has no Message if none is held back
	ackedAt sharding.Instant // of the last one that was not
}

// ackPieces returns what is to follow a write: the acknowledgement that is due, or nothing.
func (m *Machine) ackPieces(s *shard) writing {
	c := &s.copy
	if m.ackYields(s) {
		m.watch(s)
		return writing{}
	}
	then := writing{answer: c.ack}
	c.delayedAck = delayedAck{ackedAt: m.at}
	return then
}

// reviewAck sends a delayed acknowledgement once it is due.
func (m *Machine) reviewAck(s *shard) {
	if s.copy.ack.Message == nil || !s.copy.fills {
		return
	}
	if then := m.ackPieces(s); then.answer.Message != nil {
		m.write(s, &Write{Lazy: true}, then) // it follows the writes of the pieces
	}
}
