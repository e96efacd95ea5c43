package replication

import "slices"

// C7: a replica that returns gets only the records that it has missed. While a shard has former replicas, the others
// keep its committed records in memory, as a tail. The owner begins a join by comparing logs:
//
//	Compare, with the start of the tail → Compared, with a record that the joiner can continue from
//	Offer with Resume → the joiner cuts off what follows that record → records, as after a snapshot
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
	bytes   int64
	asked   bool // by the owner, whose map may be newer
	dropped bool // for lack of memory; a tail with a gap is useless
}

// trim forgets the records up to a position, unless they are needed as a tail.
func (m *Machine) trim(s *shard, upTo Position) {
	t := &s.tail
	m.tails -= t.bytes
	t.bytes = 0
	switch {
	case !t.asked && (s.copies == nil || len(s.copies.Former) == 0):
		t.dropped = false
	case t.dropped || m.tails+s.bytes(s.base.At, upTo) > m.cfg.MaxTail:
		t.dropped = true
	default:
		t.bytes = s.bytes(s.base.At, upTo)
		m.tails += t.bytes
		return
	}
	s.trim(upTo)
}

// wipe returns the write that empties a replica.
func (m *Machine) wipe(s *shard, head Head) *Write {
	m.tails -= s.tail.bytes
	s.tail = tail{}
	return s.wipe(head)
}

// isSound says that the replica is a state that the shard once had, and can be read.
func (s *shard) isSound() bool { return s.isWhole() && s.head.Life == s.copies.Life && !s.head.Corrupt }

// canResume says that the replica stays complete if its log is cut off behind a record.
func (m *Machine) canResume(s *shard, at Mark) bool {
	has := s.has(at) || m.cfg.Off.Resume && at.At <= s.end()
	return s.isSound() && has && at.At >= max(s.head.Applied.At, s.head.Whole)
}

// compare answers Compare. It changes nothing.
func (m *Machine) compare(s *shard, ev Received) {
	from := ev.Message.Mark
	if least := max(s.head.Applied.At, s.head.Whole); from.At < least && s.isWhole() {
		from = s.mark(least)
	}
	// Delayed pieces and records of an earlier attempt may yet complete a replica before the offer arrives.
	intact := s.kept && (!s.head.Filling || s.copy.fills) && s.head.Life == s.copies.Life
	m.do(s.answer(ev, &Message{Kind: Compared, Mark: from, Resume: m.canResume(s, from), Intact: intact}))
}

// compared chooses between catching up and a snapshot.
func (m *Machine) compared(j *join, msg *Message) {
	s := j.shard
	switch j.since, j.step = m.at, copying; {
	case msg.Resume && s.has(msg.Mark):
		j.step, j.acked = resuming, msg.Mark.At
	case j.isSmall:
		j.isLarge = true
		m.restartJoin(s)
		return
	case msg.Intact && !m.cfg.Off.Verify:
		j.step = verifying
		m.do(Scan{Place: s.place, Try: j.try, Verify: true})
	}
	m.offer(j)
}

// resume takes an offer without a snapshot.
func (m *Machine) resume(s *shard, ev Received, filled writing) {
	msg := ev.Message
	if !m.canResume(s, msg.Mark) {
		m.do(s.answer(ev, &Message{Kind: Refused, Why: "its log has changed"}))
		return
	}
	if m.cfg.Off.Resume && msg.Mark.At > s.base.At {
		s.records = slices.Clone(s.records)
		s.records[msg.Mark.At-s.base.At-1].Mark = msg.Mark
	}
	s.cut(msg.Mark.At)
	s.current, s.head.Term, s.head.Lags = true, msg.Term, msg.Lags
	s.copy = follower{offered: snapshot{msg.Term, msg.Try}, resumed: true, writes: s.copy.writes}
	w := s.flush(s.head.Applied.At)
	w.Lazy = false
	m.write(s, w, filled)
}
