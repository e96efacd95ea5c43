package replication

import "slices"

// C7: a replica that returns gets only the records that it has missed. While a shard has former replicas, the others
// keep its committed records in memory, as a tail. The owner begins a join by comparing logs:
//
//	Compare, with the start of the tail → Compared, with a record that the joiner can continue from
//	Offer with Resume → the joiner truncates what follows that record → records, as after a snapshot
//
// A record's hash covers all records before it, so one equal hash proves an equal history. Without one, the joiner
// needs a snapshot, which overwrites what it has. C8: if that is a complete replica, the owner first verifies its own.

// offerStep is the part of the stage Offered that a join is in.
type offerStep uint8

const (
	copying offerStep = iota // a snapshot is offered
	comparing
	verifying
	resuming
)

// tail describes the committed records that a shard keeps for former replicas.
type tail struct {
	bytes   int64 // its share of Machine.tailBytes
	asked   bool  // the owner, whose map may be newer, has asked for a tail
	dropped bool  // it exceeded Config.MaxTail; a tail with a gap is useless
}

// trim drops the records up to a position from memory, unless they are needed as a tail.
func (m *Machine) trim(s *shard, upTo Position) {
	t := &s.tail
	m.tailBytes -= t.bytes
	t.bytes = 0
	switch {
	case !t.asked && (s.replicas == nil || len(s.replicas.Former) == 0):
		t.dropped = false
	case t.dropped || m.tailBytes+s.bytes(s.base.At, upTo) > m.cfg.MaxTail:
		t.dropped = true
	default:
		t.bytes = s.bytes(s.base.At, upTo)
		m.tailBytes += t.bytes
		return
	}
	s.trim(upTo)
}

// wipe returns the write that empties a replica.
func (m *Machine) wipe(s *shard, head Head) *Write {
	m.tailBytes -= s.tail.bytes
	s.tail = tail{}
	return s.wipe(head)
}

// isUsable reports whether the replica is complete, belongs to the shard's current Life, and is not corrupt.
func (s *shard) isUsable() bool {
	return s.isComplete() && s.head.Life == s.replicas.Life && !s.head.Corrupt
}

// canResume reports whether the replica stays complete if its log is truncated after a record.
func (m *Machine) canResume(s *shard, at Mark) bool {
	has := s.has(at) || m.cfg.Off.Resume && at.At <= s.end()
	return s.isUsable() && has && at.At >= max(s.head.Applied.At, s.head.CompleteAt)
}

// handleCompare answers Compare. It changes nothing.
func (m *Machine) handleCompare(s *shard, ev Received) {
	from := ev.Message.Mark
	if least := max(s.head.Applied.At, s.head.CompleteAt); from.At < least && s.isComplete() {
		from = s.mark(least)
	}
	// Delayed pieces and records of an earlier attempt may yet complete a replica before the offer arrives.
	intact := s.hasHead && (!s.head.Filling || s.follower.filling) && s.head.Life == s.replicas.Life
	m.emit(s.replyTo(ev, &Message{Kind: Compared, Mark: from, Resume: m.canResume(s, from), Intact: intact}))
}

// handleCompared chooses between catching up and a snapshot.
func (m *Machine) handleCompared(j *join, msg *Message) {
	s := j.shard
	j.since, j.step = m.now, copying
	switch {
	case msg.Resume && s.has(msg.Mark):
		j.step, j.acked = resuming, msg.Mark.At
	case j.isSmall:
		j.isLarge = true
		m.restartJoin(s)
		return
	case msg.Intact && !m.cfg.Off.Verify:
		j.step = verifying
		m.emit(Scan{Place: s.place, Try: j.try, Verify: true})
	}
	m.sendOffer(j)
}

// acceptResume accepts an offer without a snapshot.
func (m *Machine) acceptResume(s *shard, ev Received, filled pendingWrite) {
	msg := ev.Message
	if !m.canResume(s, msg.Mark) {
		m.emit(s.replyTo(ev, &Message{Kind: Refused, Why: "its log has changed"}))
		return
	}
	if m.cfg.Off.Resume && msg.Mark.At > s.base.At {
		s.records = slices.Clone(s.records)
		s.records[msg.Mark.At-s.base.At-1].Mark = msg.Mark
	}
	s.truncate(msg.Mark.At)
	s.confirmed, s.head.Term, s.head.Lags = true, msg.Term, msg.Lags
	s.follower = follower{offered: snapshotID{msg.Term, msg.Try}, resumed: true, writes: s.follower.writes}
	w := s.flush(s.head.Applied.At)
	w.Lazy = false
	m.write(s, w, filled)
}
