package replication

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// owner is this node's part in a shard for one epoch. It begins to write only when it has to, so that a change of
// owner costs an idle shard nothing.
type owner struct {
	epoch sharding.Epoch
	begun bool

	first             Position // of the term
	durable, readable Position // on this node's disk: records, and rows
	sure, shown       Position // as Advanced has told

	peers  []*peer // the other copies: those of the set, and the one that joins
	join   *join
	better *peer            // that is ahead of this owner, and is to take its place
	askAt  sharding.Instant // the leader is not asked again before

	compared bool             // a replica of the set has taken the first record, or there was none
	short    sharding.Instant // since when the set has been below its minimum; 0: it is not
	probeAt  sharding.Instant // the replicas are not probed again before
}

// peer is another copy, as the owner sees it.
type peer struct {
	store  sharding.Incarnation
	stage  Stage
	failed string // why it is given up
	// A failed replica of the set is either lost, or stalled: it has all that is committed, and takes no more.
	lost     bool
	retained bool             // it is stalled, and stays in the set (C6)
	joined   uint64           // the set's number when its join began
	ready    sharding.Instant // when it last answered a probe

	acked, sent Position
	told        Position         // that it knows to be sure
	since       sharding.Instant // it has owed an answer
	sentAt      sharding.Instant // of the last Append
	repeated    sharding.Instant
	away        sharding.Instant // since when no member has had its store; 0: one has

	flow     *flow
	inFlight int64 // its share of flow.inFlight
	waits    bool  // in flow.waiting

	oldest, newest uint64           // numbers of its unacknowledged Appends; oldest is an upper bound
	probed         sharding.Instant // when an Append last asked whether those are lost
}

func (o *owner) hasPeer(p *peer) bool { return slices.Contains(o.peers, p) }

// Bounds of what is on its way to one copy of one shard, in bytes. A larger record goes alone.
const (
	window     = 2 << 20
	perMessage = 256 << 10
)

func (m *Machine) hasBegun(s *shard) bool { return s.owner != nil && s.owner.begun }

// writes gives the shard whose log is open under an epoch, or nil.
func (m *Machine) writes(p Place, e sharding.Epoch) *shard {
	if s := m.shards[p]; s != nil && m.hasBegun(s) && s.owner.epoch == e {
		return s
	}
	return nil
}

func (m *Machine) opened(s *shard, e sharding.Epoch) {
	if s.copies == nil && e >= s.head.Term.Epoch && (s.owner == nil || s.owner.epoch < e) {
		m.resign(s)
		s.owner = &owner{epoch: e}
	}
	if o := s.owner; m.loaded && o != nil && o.epoch == e {
		m.begin(s)
		m.do(Advanced{Place: s.place, Sure: o.sure, Shown: o.shown})
	}
}

// begin appends the first record of the term. Once that is sure, the set has all that this owner has found, has cut
// off what it has not, and refuses the owners before it (C3).
func (m *Machine) begin(s *shard) {
	o := s.owner
	if o.begun {
		return
	}
	// Only an old image of a disk gives an owner half a snapshot. The shard has never had that state.
	if s.copies != nil && (s.copies.Life != s.head.Life || !s.head.isWholeAt(s.end())) {
		m.write(s, m.wipe(s, Head{Life: s.copies.Life}), writing{})
	}
	s.head.Lags = false
	o.begun, s.head.Term = true, Term{o.epoch, m.turn}
	at := s.head.Applied.At // the whole set has this
	o.durable, o.readable, o.sure, o.shown = at, 0, at, 0
	for _, p := range o.peers {
		p.acked, p.sent, p.told, p.since = at, at, at, m.at
	}
	if m.cfg.Off.FirstRecord {
		o.sure = s.end()
		m.save(s)
		return
	}
	m.unsure += s.bytes(at, s.end())
	o.first = s.end() + 1
	m.append(s, nil)
}

// resign ends this node's ownership. What it has written stays, until the next owner cuts it off.
func (m *Machine) resign(s *shard) {
	if m.hasBegun(s) {
		m.unsure -= s.bytes(s.owner.sure, s.end())
		m.do(Ended{Place: s.place})
	}
	s.owner = nil
	m.trim(s, s.head.Applied.At)
}

func (m *Machine) appended(ev Appended) {
	switch s := m.writes(ev.Place, ev.Epoch); {
	case s == nil:
	case ev.Batched:
		m.extend(s, ev.Rows)
		m.addToBatch(s)
	default:
		m.append(s, ev.Rows)
	}
}

func (m *Machine) append(s *shard, rows []Row) {
	m.extend(s, rows)
	m.replicate(s)
}

// extend adds a record to the log in memory.
func (m *Machine) extend(s *shard, rows []Row) {
	last := s.end()
	s.add(Record{Mark: s.mark(last).next(s.head.Term, rows), Term: s.head.Term, Rows: rows})
	m.unsure += s.bytes(last, s.end())
	for _, p := range s.owner.peers {
		if p.stage >= Catching && p.acked == last {
			p.since = m.at
		}
		m.watch(s)
	}
}

// counts says that no record is sure before the copy has it (C1).
func (m *Machine) counts(p *peer) bool {
	if m.cfg.Off.CountFirst && p.stage != InSet || m.cfg.Off.CountLast && p.failed != "" {
		return false
	}
	return p.stage >= Counted
}

// save writes the new records, and the rows of those that are sure (C4). If no other copy counts, a record is sure as
// soon as it is written.
func (m *Machine) save(s *shard) {
	o := s.owner
	rowsTo := s.end()
	if (slices.ContainsFunc(o.peers, m.counts) || m.belowMin(s)) && !m.cfg.Off.SureRows {
		rowsTo = o.sure
	}
	s.kept = s.kept || s.copies != nil
	w := s.flush(rowsTo)
	m.write(s, w, writing{owner: o, end: s.end(), shown: s.head.Applied.At})
}

// feed sends a copy the records that it lacks, as far as the window lets it.
func (m *Machine) feed(s *shard, p *peer) {
	for s.canSend(p) {
		to := s.nextMessage(p)
		if !m.admit(s, p, to) {
			return
		}
		m.sendRecords(s, p, to)
	}
	m.account(s, p)
}

func (s *shard) canSend(p *peer) bool {
	return p.stage >= Catching && p.sent < s.logged && s.bytes(p.acked, p.sent) < window
}

// nextMessage returns the last record of a peer's next Append.
func (s *shard) nextMessage(p *peer) Position {
	to := p.sent + 1
	for to < s.logged && s.bytes(p.sent, to+1) <= perMessage {
		to++
	}
	return to
}

func (m *Machine) sendRecords(s *shard, p *peer, to Position) {
	m.sendAppend(s, p, p.sent, to)
	p.sent, p.told, p.sentAt = to, s.owner.sure, m.at
}

func (m *Machine) sendAppend(s *shard, p *peer, after, to Position) {
	m.send(s, p, &Message{
		Kind: Append, Mark: s.mark(after), Records: s.span(after, to), Sure: s.owner.sure, Doubts: !s.current,
		Tail: len(s.copies.Former) > 0, Number: m.number(p, to > after),
	})
}

func (m *Machine) send(s *shard, p *peer, msg *Message) {
	if to, there := m.members[p.store]; there {
		msg.Place, msg.Term = s.place, s.head.Term
		m.do(Send{To: to, Message: msg, Bulk: p.stage < Counted})
	}
}

// answered takes the answer of a copy, judged by who has sent it.
func (m *Machine) answered(s *shard, from sharding.Member, msg *Message) {
	o := s.owner
	i := slices.IndexFunc(o.peers, func(p *peer) bool { return m.members[p.store] == from })
	if i < 0 {
		return
	}
	switch p := o.peers[i]; {
	case p.stage < Asked && (p.stage == Queued || msg.Try != o.join.try): // it is about an earlier copy in that store
	case msg.Kind == Ack && (p.stage != InSet || !s.showsAhead(msg)):
		m.noteArrival(p, msg)
		if p.stage >= Catching && msg.Mark.At > p.acked && s.has(msg.Mark) {
			p.acked, p.sent, p.since = msg.Mark.At, max(p.sent, msg.Mark.At), m.at
			o.compared = o.compared || p.stage == InSet && p.acked >= o.first
			m.recovered(s, p)
			p.oldest = p.newest
			m.feed(s, p)
			m.drain(p.flow)
		} else if p.sent > p.acked && p.oldest > 0 && msg.Number > p.oldest { // it has answered a later Append
			m.repeat(s, p)
		}
	case p.stage < Asked:
		m.joinAnswered(s, msg)
	case s.showsAhead(msg) && p.stage == InSet && o.better == nil:
		o.better, o.askAt = p, 0
		m.reviewSet(s)
	case msg.Lost && msg.Number < p.joined: // it is about the replica that the join has replaced
	case msg.Kind == Refused:
		if msg.Lost && !p.lost {
			p.lost, p.failed = true, ""
		}
		m.fail(s, p, msg.Why)
	}
	m.advance(s)
}

// advance finds out what has become sure, and forgets the records that nobody needs any more.
func (m *Machine) advance(s *shard) {
	o := s.owner
	if !o.begun {
		return
	}
	sure, needed := o.durable, s.end()
	for _, p := range o.peers {
		if m.counts(p) {
			sure = min(sure, p.acked)
		}
		if p.stage > Queued {
			needed = min(needed, p.acked)
		}
	}
	if sure < o.sure || m.belowMin(s) {
		sure = o.sure
	}
	s.current = s.current || sure >= o.first
	if shown := min(o.readable, sure); sure > o.sure || shown > o.shown {
		m.unsure -= s.bytes(o.sure, sure)
		o.sure, o.shown = sure, shown
		m.do(Advanced{Place: s.place, Sure: sure, Shown: shown})
	}
	if sure > s.head.Applied.At && !s.batched { // otherwise the next Flush applies them
		m.save(s)
	}
	m.trim(s, min(needed, o.shown))
	if o.join != nil {
		m.advanceJoin(s)
	}
}

// reviewPeers sends again what may have got lost, and gives up copies that are silent or away.
func (m *Machine) reviewPeers(s *shard) {
	o := s.owner
	if o.short != 0 {
		m.watch(s) // Blocked needs the time
	}
	for _, p := range o.peers {
		if p.stage < Catching {
			continue
		}
		owes := o.begun && p.acked < s.end()
		if _, there := m.members[p.store]; there {
			if p.away = 0; !owes {
				m.recovered(s, p)
			}
		} else {
			p.away = cmp.Or(p.away, m.at)
		}
		if owes || p.away != 0 || o.begun && p.told < s.end() {
			m.watch(s)
		}
		switch p.excuse(); {
		case owes && !p.isHeldBack() && m.waited(max(p.since, p.repeated), m.repeatAfter()):
			m.repeat(s, p)
		case p.isHeldBack() && p.acked >= o.first && m.waited(max(p.since, p.repeated), m.repeatAfter()):
			m.sendEmpty(s, p)
		case o.begun && !owes && p.told < o.sure && m.at.Sub(p.sentAt) >= m.noticeAfter():
			m.sendRecords(s, p, p.sent)
		}
		patience := m.replicaPatience()
		if p.stage == Catching {
			patience = m.grace()
		}
		switch {
		case p.away != 0 && (m.waited(p.away, m.grace()) || owes && m.waited(p.away, m.repeatAfter())):
			m.fail(s, p, away)
		case owes && m.waited(p.since, patience), m.waitsForSuspect(s, p):
			m.fail(s, p, silent)
		}
	}
}

// waitsForSuspect reports whether a record waits for a replica on an unresponsive node, which gets no patience. Idle
// shards keep such a replica, since its node may come back.
func (m *Machine) waitsForSuspect(s *shard, p *peer) bool {
	return len(m.suspects) > 0 && s.owner.begun && p.stage >= Counted && p.acked < s.end() &&
		slices.Contains(m.suspects, m.members[p.store])
}

const (
	silent = "it does not answer"
	away   = "its node is away"
)
