package replication

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// follower is this node's part in a shard that another node owns.
type follower struct {
	agreed  Position // up to here the log is known to be that of the head's term
	offered snapshot // the newest that was taken
	fills   bool     // it comes now
	resumed bool     // it was an offer to catch up, and the disk has not failed since
	pieces  uint64
	heard   sharding.Instant
	early   *Received // ahead of the map

	blocking bool   // Message.Lost of the offer
	task     uint64 // Message.Task of the offer
	delayedAck

	writes int              // that the disk has not answered
	answer *Message         // of the last one that it has
	due    sharding.Instant // outside the set: when the copy is wiped, or the leader told of it
}

// snapshot names one try of one owner.
type snapshot struct {
	term Term
	try  uint64
}

// follow takes a message of the owner that the map names, in the newest term. All before it are fenced. The last
// message that is ahead of the map waits for the map.
func (m *Machine) follow(s *shard, ev Received) {
	msg := ev.Message
	if s.copies == nil || s.epoch < msg.Term.Epoch || s.copies.Task < msg.Task {
		s.copy.early = &ev
		return
	}
	fenced := msg.Term.Epoch < s.epoch || ev.From != s.home || msg.Term.Less(s.head.Term)
	if fenced && !m.cfg.Off.Terms || s.owner != nil {
		return
	}
	why, intact := ev.Refuses, true
	isWrite := func(r Record) bool { return r.HasRows() && r.Term == msg.Term }
	if s.copies.Min > 1 && msg.Kind == Append && !slices.ContainsFunc(msg.Records, isWrite) && why != ShuttingDown {
		why = "" // a full disk's reserve takes a new owner's log up to its first record, which reads depend on
	}
	switch {
	case s.isAhead(msg) && !m.cfg.Off.Yield:
		m.do(s.answer(ev, &Message{Kind: Ahead, Doubts: msg.Doubts}))
		return
	case msg.Kind == Append && s.head.Corrupt:
		why, intact = corrupt, false
	case why != "" && msg.Kind == Append && len(msg.Records) == 0:
		return // it misses nothing, and may stay in the set
	case why != "":
	case msg.Kind == Append:
		why, intact = m.takeRecords(s, ev)
	case msg.Kind == Compare:
		m.compare(s, ev)
	case msg.Kind == Offer:
		m.takeOffer(s, ev)
	default:
		why = m.takePiece(s, ev)
	}
	if why != "" {
		refusal := &Message{Kind: Refused, Why: why}
		if !intact && s.copies.Has(m.cfg.Store) {
			refusal.Lost, refusal.Number = true, s.copies.Number
		}
		m.do(s.answer(ev, refusal))
	}
}

func (s *shard) answer(to Received, msg *Message) Send {
	msg.Place, msg.Term, msg.Try = s.place, to.Message.Term, to.Message.Try
	if to.Message.Kind == Append {
		msg.Try = s.copy.offered.try
	}
	return Send{To: to.From, Message: msg}
}

// takeRecords adds records at the end, and cuts off what an earlier owner has left in their place (C4). It says why
// it refuses. Records behind a gap change nothing: the owner sends them again, with those before them.
func (m *Machine) takeRecords(s *shard, ev Received) (why string, intact bool) {
	msg := ev.Message
	if !s.kept {
		return "it has no copy of the shard", false
	}
	if s.head.Filling || msg.Mark.At >= s.base.At && !s.has(msg.Mark) {
		if s.copies.Min > 0 && s.copies.Has(m.cfg.Store) && msg.Mark.At <= msg.Sure {
			return "its disk lacks committed records", false
		}
		return "", true
	}
	newTerm := msg.Term != s.head.Term
	agreed := s.head.Applied.At
	if !newTerm {
		agreed = max(agreed, s.copy.agreed)
	}
	last := msg.Mark
	for _, r := range msg.Records {
		if last = last.next(r.Term, r.Rows); last != r.Mark {
			return fmt.Sprintf("record %d came damaged", last.At), true
		}
		if last.At >= s.base.At && last.At <= agreed && !s.has(last) {
			return fmt.Sprintf("it has another record at position %d", last.At), false
		}
	}
	for _, r := range msg.Records {
		if r.Mark.At > agreed && !s.has(r.Mark) {
			if r.Mark.At <= s.end() {
				s.cut(r.Mark.At - 1)
			}
			s.add(r)
		}
	}
	s.head.Term, s.copy.agreed = msg.Term, max(agreed, last.At)
	s.head.Lags = s.head.Lags && !slices.ContainsFunc(msg.Records, func(r Record) bool { return r.Term == msg.Term })
	s.current = s.current || !msg.Doubts && s.copy.agreed >= msg.Sure
	w := s.flush(min(msg.Sure, s.copy.agreed))
	w.Lazy = w.Lazy && !newTerm
	ack := &Message{Kind: Ack, Mark: s.mark(s.copy.agreed), Number: msg.Number}
	m.write(s, w, writing{answer: s.answer(ev, ack)})
	s.tail.asked = msg.Tail
	m.trim(s, s.head.Applied.At)
	return "", true
}

// takeOffer empties the copy for a snapshot. The map must have this store as the joiner of that very task, so no
// copy of the set is ever wiped (C4). An offer that comes again, or late, wipes nothing (C5).
func (m *Machine) takeOffer(s *shard, ev Received) {
	msg, c := ev.Message, &s.copy
	filled := writing{answer: s.answer(ev, &Message{Kind: Filled})}
	m.filling = slices.DeleteFunc(m.filling, func(o *shard) bool { return !m.isFilling(o) })
	hasTurn, wanted := slices.Contains(m.filling, s), m.priorityOf(s.copies)
	if msg.Lost {
		wanted = blocking
	}
	switch {
	case s.copies.Task != msg.Task || s.copies.Joiner() != m.cfg.Store:
	case c.offered == snapshot{msg.Term, msg.Try} && (c.fills || c.resumed):
		m.write(s, &Write{Lazy: true}, filled)
	case c.offered.term == msg.Term && c.offered.try >= msg.Try:
		m.do(s.answer(ev, &Message{Kind: Refused, Why: "it has had that snapshot"}))
	case msg.Resume:
		m.resume(s, ev, filled)
	case !hasTurn && m.fillsFrom(wanted) >= m.cfg.AtOnce && !s.copies.Fresh:
		m.do(s.answer(ev, &Message{Kind: Busy}))
	default:
		if !hasTurn && !s.copies.Fresh { // the snapshot of a new shard is empty
			m.filling = append(m.filling, s)
		}
		s.current = true
		*c = follower{offered: snapshot{msg.Term, msg.Try}, fills: true, heard: m.at, writes: c.writes}
		c.blocking, c.task = msg.Lost, msg.Task
		head := Head{Term: msg.Term, Applied: msg.Mark, Filling: true, Life: s.copies.Life, Lags: msg.Lags}
		m.write(s, m.wipe(s, head), filled)
	}
}

// takePiece writes the next piece of the snapshot, and no other (C5). It says why it refuses.
func (m *Machine) takePiece(s *shard, ev Received) (why string) {
	msg, c := ev.Message, &s.copy
	isOurs := c.offered == snapshot{msg.Term, msg.Try}
	switch {
	case isOurs && msg.Number <= c.pieces:
		return ""
	case !isOurs || !c.fills:
		return "it waits for no such snapshot"
	case msg.Number != c.pieces+1 && !m.cfg.Off.Order:
		return fmt.Sprintf("piece %d of the snapshot got lost", c.pieces+1)
	case msg.Sum != msg.checksum():
		return fmt.Sprintf("piece %d of the snapshot is corrupt", msg.Number)
	}
	c.pieces, c.heard, c.fills = msg.Number, m.at, msg.Whole == 0
	s.head.Filling, s.head.Whole = c.fills, msg.Whole
	c.ack = s.answer(ev, &Message{Kind: Filled, Number: c.pieces})
	m.write(s, &Write{Apply: []Record{{Rows: msg.Rows}}}, m.ackPieces(s))
	return ""
}

// reviewCopy wipes a copy that is outside the set, after a while. As long as the shard waits, the copy may be the best
// there is: then it stays, and the leader hears of it.
func (m *Machine) reviewCopy(s *shard) {
	c := &s.copy
	if ev := c.early; ev != nil {
		c.early = nil
		m.follow(s, *ev)
	}
	m.reviewAck(s)
	m.trim(s, s.head.Applied.At)
	m.queueConfirmation(s)
	if !s.kept || m.belongs(s.copies) || s.copies.Number < s.head.Number {
		return
	}
	former := slices.Contains(s.copies.Former, m.cfg.Store) && !m.cfg.Off.KeepFormer
	if former && !s.waits { // C8
		return
	}
	m.watch(s)
	switch {
	case m.at < c.due:
	case s.waits && s.isWhole() && s.head.Life == s.copies.Life:
		c.due = m.at.Add(m.cfg.Patience)
		m.tellStray(s)
	case c.due == 0 || former:
		c.due = m.at.Add(m.grace())
	default:
		w := m.wipe(s, Head{Term: s.head.Term})
		s.kept, c.fills, c.agreed = false, false, 0
		m.write(s, w, writing{})
	}
}

func (m *Machine) tellStray(s *shard) {
	under := s.head.Term
	if s.head.Lags {
		under = Kept{Head: s.head, Log: s.records}.term()
	}
	stray := protocol.Stray{Shard: s.place.Shard, Epoch: s.epoch, Under: under.Epoch, At: uint64(s.end())}
	if r, ok := m.lastRequest().(*protocol.Strays); ok && r.Type == s.place.Type && len(r.Copies) < perRequest {
		r.Copies = append(r.Copies, stray)
		return
	}
	m.do(ToCoordinator{&protocol.Strays{Type: s.place.Type, Copies: []protocol.Stray{stray}}})
}
