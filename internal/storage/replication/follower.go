package replication

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// follower is the state of a replica whose shard another node owns.
type follower struct {
	matched  Position         // the log is known to equal that of the head's term up to here
	offered  snapshotID       // the latest offer that was accepted
	filling  bool             // the pieces of that offer's snapshot are still arriving
	resumed  bool             // it was an offer to catch up, and the disk has not failed since
	pieces   uint64           // how many pieces were accepted
	heardAt  sharding.Instant // when the offer or the latest piece arrived
	deferred *Received        // the latest message that is ahead of this node's map

	blocking bool   // Message.Lost of the offer
	task     uint64 // Message.Task of the offer
	delayedAck

	writes    int              // the pending writes, except those from writeLog
	lastReply *Message         // the reply of the latest finished one
	due       sharding.Instant // outside the set: when to wipe the replica, or report it to the leader
}

// snapshotID identifies one attempt at a join by one owner.
type snapshotID struct {
	term Term
	try  uint64
}

// handleOwnerMessage handles Append, Offer, Piece and Compare. It ignores a message of an earlier epoch or term, or
// from a node that the map does not name as owner: this fences former owners. A message that is ahead of the map is
// deferred until the map catches up, and only the latest such message is kept.
func (m *Machine) handleOwnerMessage(s *shard, ev Received) {
	msg := ev.Message
	if s.replicas == nil || s.epoch < msg.Term.Epoch || s.replicas.Task < msg.Task {
		s.follower.deferred = &ev
		return
	}
	fenced := msg.Term.Epoch < s.epoch || ev.From != s.mapOwner || msg.Term.Less(s.head.Term)
	if fenced && !m.cfg.Off.Terms || s.owner != nil {
		return
	}
	why, intact := ev.Refuses, true
	isWrite := func(r Record) bool { return r.HasRows() && r.Term == msg.Term }
	if s.replicas.Min > 1 && msg.Kind == Append && !slices.ContainsFunc(msg.Records, isWrite) && why != ShuttingDown {
		why = "" // reads wait for a new owner's first record, so a full disk uses its reserve for that
	}
	switch {
	case s.isAhead(msg) && !m.cfg.Off.Yield:
		m.emit(s.replyTo(ev, &Message{Kind: Ahead, Unconfirmed: msg.Unconfirmed}))
		return
	case msg.Kind == Append && s.head.Corrupt:
		why, intact = reasonCorrupt, false
	case why != "" && msg.Kind == Append && len(msg.Records) == 0:
		return // it misses no record, and may stay in the set
	case why != "":
	case msg.Kind == Append:
		why, intact = m.acceptRecords(s, ev)
	case msg.Kind == Compare:
		m.handleCompare(s, ev)
	case msg.Kind == Offer:
		m.acceptOffer(s, ev)
	default:
		why = m.acceptPiece(s, ev)
	}
	if why != "" {
		refusal := &Message{Kind: Refused, Why: why}
		if !intact && s.replicas.Has(m.cfg.Store) {
			refusal.Lost, refusal.Number = true, s.replicas.Number
		}
		m.emit(s.replyTo(ev, refusal))
	}
}

// replyTo returns the command that sends msg as the reply to a received message.
func (s *shard) replyTo(to Received, msg *Message) Send {
	msg.Place, msg.Term, msg.Try = s.place, to.Message.Term, to.Message.Try
	if to.Message.Kind == Append {
		msg.Try = s.follower.offered.try
	}
	return Send{To: to.From, Message: msg}
}

// acceptRecords appends the records of an Append, and truncates those of an earlier term that conflict with them (C4).
// It applies what the owner has committed, and sends an Ack once the write is done. Records after a gap are ignored:
// the owner will resend them with their predecessors.
//
// It returns the reason for a refusal, or "". intact is false if the replica lacks or contradicts committed records.
func (m *Machine) acceptRecords(s *shard, ev Received) (why string, intact bool) {
	msg := ev.Message
	if !s.hasHead {
		return "it has no copy of the shard", false
	}
	if s.head.Filling || msg.Mark.At >= s.base.At && !s.has(msg.Mark) {
		if s.replicas.Min > 0 && s.replicas.Has(m.cfg.Store) && msg.Mark.At <= msg.Committed {
			return "its disk lacks committed records", false
		}
		return "", true
	}
	newTerm := msg.Term != s.head.Term
	matched := s.head.Applied.At
	if !newTerm {
		matched = max(matched, s.follower.matched)
	}
	last := msg.Mark
	for _, r := range msg.Records {
		last = last.next(r.Term, r.Rows)
		if last != r.Mark {
			return fmt.Sprintf("record %d came damaged", last.At), true
		}
		if last.At >= s.base.At && last.At <= matched && !s.has(last) {
			return fmt.Sprintf("it has another record at position %d", last.At), false
		}
	}
	for _, r := range msg.Records {
		if r.Mark.At > matched && !s.has(r.Mark) {
			if r.Mark.At <= s.end() {
				s.truncate(r.Mark.At - 1)
			}
			s.add(r)
		}
	}
	s.head.Term, s.follower.matched = msg.Term, max(matched, last.At)
	s.head.Lags = s.head.Lags && !slices.ContainsFunc(msg.Records, func(r Record) bool { return r.Term == msg.Term })
	s.confirmed = s.confirmed || !msg.Unconfirmed && s.follower.matched >= msg.Committed
	w := s.flush(min(msg.Committed, s.follower.matched))
	w.Lazy = w.Lazy && !newTerm
	ack := &Message{Kind: Ack, Mark: s.mark(s.follower.matched), Number: msg.Number}
	m.write(s, w, pendingWrite{reply: s.replyTo(ev, ack)})
	s.tail.asked = msg.Tail
	m.trim(s, s.head.Applied.At)
	return "", true
}

// acceptOffer wipes the replica for a snapshot, or resumes it. The map must name this store as the joiner of the
// offer's task, so no replica of the set is ever wiped (C4). A repeated or late offer wipes nothing (C5).
func (m *Machine) acceptOffer(s *shard, ev Received) {
	msg, c := ev.Message, &s.follower
	filled := pendingWrite{reply: s.replyTo(ev, &Message{Kind: Filled})}
	m.filling = slices.DeleteFunc(m.filling, func(o *shard) bool { return !m.isFilling(o) })
	hasSlot, wanted := slices.Contains(m.filling, s), m.priorityOf(s.replicas)
	if msg.Lost {
		wanted = blocking
	}
	switch {
	case s.replicas.Task != msg.Task || s.replicas.Joiner() != m.cfg.Store:
	case c.offered == snapshotID{msg.Term, msg.Try} && (c.filling || c.resumed):
		m.write(s, &Write{Lazy: true}, filled)
	case c.offered.term == msg.Term && c.offered.try >= msg.Try:
		m.emit(s.replyTo(ev, &Message{Kind: Refused, Why: "it has had that snapshot"}))
	case msg.Resume:
		m.acceptResume(s, ev, filled)
	case !hasSlot && m.countIncoming(wanted) >= m.cfg.MaxJoins && !s.replicas.Fresh:
		m.emit(s.replyTo(ev, &Message{Kind: Busy}))
	default:
		if !hasSlot && !s.replicas.Fresh { // the snapshot of a new shard is empty
			m.filling = append(m.filling, s)
		}
		s.confirmed = true
		*c = follower{offered: snapshotID{msg.Term, msg.Try}, filling: true, heardAt: m.now, writes: c.writes}
		c.blocking, c.task = msg.Lost, msg.Task
		head := Head{Term: msg.Term, Applied: msg.Mark, Filling: true, Life: s.replicas.Life, Lags: msg.Lags}
		m.write(s, m.wipe(s, head), filled)
	}
}

// acceptPiece writes a piece if it is the next one of the current snapshot (C5). It returns the reason for a refusal,
// or "".
func (m *Machine) acceptPiece(s *shard, ev Received) (why string) {
	msg, c := ev.Message, &s.follower
	isCurrent := c.offered == snapshotID{msg.Term, msg.Try}
	switch {
	case isCurrent && msg.Number <= c.pieces:
		return ""
	case !isCurrent || !c.filling:
		return "it waits for no such snapshot"
	case msg.Number != c.pieces+1 && !m.cfg.Off.Order:
		return fmt.Sprintf("piece %d of the snapshot got lost", c.pieces+1)
	case msg.Sum != msg.checksum():
		return fmt.Sprintf("piece %d of the snapshot is corrupt", msg.Number)
	}
	c.pieces, c.heardAt, c.filling = msg.Number, m.now, msg.CompleteAt == 0
	s.head.Filling, s.head.CompleteAt = c.filling, msg.CompleteAt
	c.ack = s.replyTo(ev, &Message{Kind: Filled, Number: c.pieces})
	m.write(s, &Write{Apply: []Record{{Rows: msg.Rows}}}, m.ackPieces(s))
	return ""
}

// reviewFollower does a follower's deferred work, and wipes a replica that has been outside the set for longTimeout.
// While the shard has no owner, the replica may be the best one left: it is then kept, and reported to the leader.
func (m *Machine) reviewFollower(s *shard) {
	c := &s.follower
	if ev := c.deferred; ev != nil {
		c.deferred = nil
		m.handleOwnerMessage(s, *ev)
	}
	m.reviewAck(s)
	m.trim(s, s.head.Applied.At)
	m.queueConfirmation(s)
	if !s.hasHead || m.isAssigned(s.replicas) || s.replicas.Number < s.head.Number {
		return
	}
	former := slices.Contains(s.replicas.Former, m.cfg.Store) && !m.cfg.Off.KeepFormer
	if former && !s.ownerless { // C8
		return
	}
	m.watch(s)
	switch {
	case m.now < c.due:
	case s.ownerless && s.isComplete() && s.head.Life == s.replicas.Life:
		c.due = m.now.Add(m.cfg.Timeout)
		m.reportStray(s)
	case c.due == 0 || former:
		c.due = m.now.Add(m.longTimeout())
	default:
		w := m.wipe(s, Head{Term: s.head.Term})
		s.hasHead, c.filling, c.matched = false, false, 0
		m.write(s, w, pendingWrite{})
	}
}

// reportStray tells the leader of a complete replica outside the set, and how far its log goes.
func (m *Machine) reportStray(s *shard) {
	under := s.head.Term
	if s.head.Lags {
		under = Kept{Head: s.head, Log: s.records}.term()
	}
	stray := protocol.Stray{Shard: s.place.Shard, Epoch: s.epoch, Under: under.Epoch, At: uint64(s.end())}
	if r, ok := m.lastRequest().(*protocol.Strays); ok && r.Type == s.place.Type && len(r.Copies) < maxPerRequest {
		r.Copies = append(r.Copies, stray)
		return
	}
	m.emit(ToCoordinator{&protocol.Strays{Type: s.place.Type, Copies: []protocol.Stray{stray}}})
}
