package replication

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// owner is the state of a shard that this node owns, for one epoch. Its term begins only when the log is needed, so
// that a change of owner costs an idle shard no write.
//
// While the term lasts, no position decreases, and applied ≤ committed ≤ the end of the log.
type owner struct {
	epoch sharding.Epoch
	begun bool // the term has begun, so the positions are valid; Lost resets it

	first     Position // the term's first record
	durable   Position // the last record that is durable on this node's disk
	readable  Position // the last record that this disk has finished applying
	committed Position // the last committed record, as Advanced has reported
	applied   Position // the lower of readable and committed, as Advanced has reported

	peers     []*peer          // the followers of the set, and the joiner
	join      *join            // nil if the map names no joiner
	ahead     *peer            // a follower with writes that this owner lacks, which is to succeed it
	requestAt sharding.Instant // the earliest time of the next request to the leader

	compared      bool             // a follower of the set has accepted the first record, or the set had none
	belowMinSince sharding.Instant // when the set fell below its minimum; 0 if it is not below
	probeAt       sharding.Instant // the earliest time of the next Probe
}

// peer is the owner's view of a follower.
type peer struct {
	store   sharding.Incarnation
	stage   Stage
	failure string // why the owner has given up on it; empty while it works
	// A failed follower of the set is either lost or stalled. A lost one lacks committed records, or cannot read them.
	// A stalled one has them all, but accepts no more.
	lost      bool
	retained  bool             // it is stalled, and stays in the set (C6)
	setNumber uint64           // the set's number when its join began
	readyAt   sharding.Instant // when it last answered a Probe

	acked       Position         // it has the owner's log up to here; for a joiner, once it has the snapshot
	sent        Position         // the last record sent to it; a resend lowers it to acked
	notified    Position         // the commit position that it was last sent
	since       sharding.Instant // when the current wait for its reply began
	sentAt      sharding.Instant // when sendRecords last ran
	resentAt    sharding.Instant // when records or an offer were last sent again
	absentSince sharding.Instant // since when no member has had its store; 0 if one has

	flow           *flow // shared by all peers on its store
	inFlight       int64 // its share of flow.inFlight
	waitsForWindow bool  // it is in flow.waiting

	oldest, newest uint64           // numbers of its unacknowledged Appends; oldest is an upper bound
	emptySentAt    sharding.Instant // when an Append last asked whether those are lost
}

func (o *owner) hasPeer(p *peer) bool { return slices.Contains(o.peers, p) }

// These bound the unacknowledged bytes for one follower of one shard, and the bytes of one Append. A larger record is
// sent alone.
const (
	peerWindow     = 2 << 20
	maxAppendBytes = 256 << 10
)

func (m *Machine) hasBegun(s *shard) bool { return s.owner != nil && s.owner.begun }

// openShard returns the shard at p if its log is open under epoch e, or nil.
func (m *Machine) openShard(p Place, e sharding.Epoch) *shard {
	if s := m.shards[p]; s != nil && m.hasBegun(s) && s.owner.epoch == e {
		return s
	}
	return nil
}

// handleOpened begins the term if this node owns the shard in epoch e, and reports the log's positions. A shard that
// has never been replicated takes its epoch from the event instead of the map.
func (m *Machine) handleOpened(s *shard, e sharding.Epoch) {
	if s.replicas == nil && e >= s.head.Term.Epoch && (s.owner == nil || s.owner.epoch < e) {
		m.resign(s)
		s.owner = &owner{epoch: e}
	}
	if o := s.owner; m.loaded && o != nil && o.epoch == e {
		m.beginTerm(s)
		m.emit(Advanced{Place: s.place, Committed: o.committed, Applied: o.applied})
	}
}

// beginTerm appends the first record of the term, unless the term has begun. Once that record is committed, every
// counted follower has the owner's whole log, has truncated any other records, and ignores earlier owners (C3).
func (m *Machine) beginTerm(s *shard) {
	o := s.owner
	if o.begun {
		return
	}
	// The replica starts empty if its state was given up, or is incomplete. Only an old disk image leaves an owner
	// with half a snapshot, and the shard has never had that state.
	if s.replicas != nil && (s.replicas.Life != s.head.Life || !s.head.isCompleteAt(s.end())) {
		m.write(s, m.wipe(s, Head{Life: s.replicas.Life}), pendingWrite{})
	}
	s.head.Lags = false
	o.begun, s.head.Term = true, Term{o.epoch, m.turn}
	at := s.head.Applied.At // applied records are committed, so the whole set has them
	o.durable, o.readable, o.committed, o.applied = at, 0, at, 0
	for _, p := range o.peers {
		p.acked, p.sent, p.notified, p.since = at, at, at, m.now
	}
	if m.cfg.Off.FirstRecord {
		o.committed = s.end()
		m.writeLog(s)
		return
	}
	m.uncommitted += s.bytes(at, s.end())
	o.first = s.end() + 1
	m.append(s, nil)
}

// resign ends this node's ownership. Its uncommitted records stay, until a successor commits or truncates them.
func (m *Machine) resign(s *shard) {
	if m.hasBegun(s) {
		m.uncommitted -= s.bytes(s.owner.committed, s.end())
		m.emit(Ended{Place: s.place})
	}
	s.owner = nil
	m.trim(s, s.head.Applied.At)
}

func (m *Machine) handleAppended(ev Appended) {
	switch s := m.openShard(ev.Place, ev.Epoch); {
	case s == nil:
	case ev.Batched:
		m.extend(s, ev.Rows)
		m.addToBatch(s)
	default:
		m.append(s, ev.Rows)
	}
}

// append adds a record to the log, and writes and sends it at once.
func (m *Machine) append(s *shard, rows []Row) {
	m.extend(s, rows)
	m.replicate(s)
}

// extend adds a record to the log in memory.
func (m *Machine) extend(s *shard, rows []Row) {
	last := s.end()
	s.add(Record{Mark: s.mark(last).next(s.head.Term, rows), Term: s.head.Term, Rows: rows})
	m.uncommitted += s.bytes(last, s.end())
	for _, p := range s.owner.peers {
		if p.stage >= Catching && p.acked == last {
			p.since = m.now
		}
		m.watch(s)
	}
}

// isCounted reports whether commits wait for a follower (C1). A failure does not change that for one that is or may be
// in the set: only the map does.
func (m *Machine) isCounted(p *peer) bool {
	if m.cfg.Off.CountFirst && p.stage != InSet || m.cfg.Off.CountLast && p.failure != "" {
		return false
	}
	return p.stage >= Counted
}

// writeLog writes the new records to the owner's disk, and applies the committed ones (C4). If no follower is counted
// and the set has its minimum, this write itself commits the new records, so it applies them too.
func (m *Machine) writeLog(s *shard) {
	o := s.owner
	applyTo := s.end()
	if (slices.ContainsFunc(o.peers, m.isCounted) || m.belowMin(s)) && !m.cfg.Off.ApplyEarly {
		applyTo = o.committed
	}
	s.hasHead = s.hasHead || s.replicas != nil
	w := s.flush(applyTo)
	m.write(s, w, pendingWrite{owner: o, end: s.end(), applied: s.head.Applied.At})
}

// sendPending sends a follower the records that it lacks, as far as the windows allow.
func (m *Machine) sendPending(s *shard, p *peer) {
	for s.canSend(p) {
		to := s.nextAppendEnd(p)
		admitted := m.admit(s, p, to)
		if !admitted {
			return
		}
		m.sendRecords(s, p, to)
	}
	m.updateInFlight(s, p)
}

func (s *shard) canSend(p *peer) bool {
	return p.stage >= Catching && p.sent < s.logged && s.bytes(p.acked, p.sent) < peerWindow
}

// nextAppendEnd returns the last record of a peer's next Append.
func (s *shard) nextAppendEnd(p *peer) Position {
	to := p.sent + 1
	for to < s.logged && s.bytes(p.sent, to+1) <= maxAppendBytes {
		to++
	}
	return to
}

func (m *Machine) sendRecords(s *shard, p *peer, to Position) {
	m.sendAppend(s, p, p.sent, to)
	p.sent, p.notified, p.sentAt = to, s.owner.committed, m.now
}

func (m *Machine) sendAppend(s *shard, p *peer, after, to Position) {
	m.send(s, p, &Message{
		Kind: Append, Mark: s.mark(after), Records: s.span(after, to), Committed: s.owner.committed,
		Unconfirmed: !s.confirmed, Tail: len(s.replicas.Former) > 0, Number: m.nextNumber(p, to > after),
	})
}

// send sends a message in the current term. It drops the message if no member has the peer's store.
func (m *Machine) send(s *shard, p *peer, msg *Message) {
	if to, present := m.members[p.store]; present {
		msg.Place, msg.Term = s.place, s.head.Term
		m.emit(Send{To: to, Message: msg, Bulk: p.stage < Counted})
	}
}

// handleReply handles a follower's reply in the current term. It ignores a sender that is not a peer. An Ack counts
// only if its mark is in the owner's log.
func (m *Machine) handleReply(s *shard, from sharding.Member, msg *Message) {
	o := s.owner
	i := slices.IndexFunc(o.peers, func(p *peer) bool { return m.members[p.store] == from })
	if i < 0 {
		return
	}
	switch p := o.peers[i]; {
	case p.stage < Asked && (p.stage == Queued || msg.Try != o.join.try): // a reply to an earlier attempt
	case msg.Kind == Ack && (p.stage != InSet || !s.showsAhead(msg)):
		m.noteArrival(p, msg)
		if p.stage >= Catching && msg.Mark.At > p.acked && s.has(msg.Mark) {
			p.acked, p.sent, p.since = msg.Mark.At, max(p.sent, msg.Mark.At), m.now
			o.compared = o.compared || p.stage == InSet && p.acked >= o.first
			m.reinstate(s, p)
			p.oldest = p.newest
			m.sendPending(s, p)
			m.drain(p.flow)
		} else if p.sent > p.acked && p.oldest > 0 && msg.Number > p.oldest { // it has answered a later Append
			m.resend(s, p)
		}
	case p.stage < Asked:
		m.handleJoinReply(s, msg)
	case s.showsAhead(msg) && p.stage == InSet && o.ahead == nil:
		o.ahead, o.requestAt = p, 0
		m.reviewSet(s)
	case msg.Lost && msg.Number < p.setNumber: // it is about the replica that the join has replaced
	case msg.Kind == Refused:
		if msg.Lost && !p.lost {
			p.lost, p.failure = true, ""
		}
		m.failPeer(s, p, msg.Why)
	}
	m.advanceCommit(s)
}

// advanceCommit commits the records that are durable on the owner and on every counted follower, unless the set is
// below its minimum (C1, C6). It then applies them, and trims those that no follower needs.
func (m *Machine) advanceCommit(s *shard) {
	o := s.owner
	if !o.begun {
		return
	}
	committed, needed := o.durable, s.end()
	for _, p := range o.peers {
		if m.isCounted(p) {
			committed = min(committed, p.acked)
		}
		if p.stage > Queued {
			needed = min(needed, p.acked)
		}
	}
	if committed < o.committed || m.belowMin(s) {
		committed = o.committed
	}
	s.confirmed = s.confirmed || committed >= o.first
	if applied := min(o.readable, committed); committed > o.committed || applied > o.applied {
		m.uncommitted -= s.bytes(o.committed, committed)
		o.committed, o.applied = committed, applied
		m.emit(Advanced{Place: s.place, Committed: committed, Applied: applied})
	}
	if committed > s.head.Applied.At && !s.batched { // otherwise the next Flush applies them
		m.writeLog(s)
	}
	m.trim(s, min(needed, o.applied))
	if o.join != nil {
		m.advanceJoin(s)
	}
}

// reviewPeers resends what may have been lost, and fails the followers that are silent or absent.
func (m *Machine) reviewPeers(s *shard) {
	o := s.owner
	if o.belowMinSince != 0 {
		m.watch(s) // Blocked needs the time
	}
	for _, p := range o.peers {
		if p.stage < Catching {
			continue
		}
		lagging := o.begun && p.acked < s.end()
		if _, present := m.members[p.store]; present {
			p.absentSince = 0
			if !lagging {
				m.reinstate(s, p)
			}
		} else {
			p.absentSince = cmp.Or(p.absentSince, m.now)
		}
		if lagging || p.absentSince != 0 || o.begun && p.notified < s.end() {
			m.watch(s)
		}
		p.pauseTimeout()
		switch {
		case lagging && !p.isHeldBack() && m.elapsed(max(p.since, p.resentAt), m.retryInterval()):
			m.resend(s, p)
		case p.isHeldBack() && p.acked >= o.first && m.elapsed(max(p.since, p.resentAt), m.retryInterval()):
			m.sendEmpty(s, p)
		case o.begun && !lagging && p.notified < o.committed && m.now.Sub(p.sentAt) >= m.notifyDelay():
			m.sendRecords(s, p, p.sent)
		}
		timeout := m.replicaTimeout()
		if p.stage == Catching {
			timeout = m.longTimeout()
		}
		switch {
		case p.absentSince != 0 && (m.elapsed(p.absentSince, m.longTimeout()) ||
			lagging && m.elapsed(p.absentSince, m.retryInterval())):
			m.failPeer(s, p, reasonAbsent)
		case lagging && m.elapsed(p.since, timeout), m.waitsForSuspect(s, p):
			m.failPeer(s, p, reasonSilent)
		}
	}
}

// waitsForSuspect reports whether a record waits for a follower on an unresponsive node, which then fails without a
// timeout. Idle shards keep such a follower, since its node may come back.
func (m *Machine) waitsForSuspect(s *shard, p *peer) bool {
	return len(m.suspects) > 0 && s.owner.begun && p.stage >= Counted && p.acked < s.end() &&
		slices.Contains(m.suspects, m.members[p.store])
}

// Values of peer.failure. They are sent to the leader.
const (
	reasonSilent = "it does not answer"
	reasonAbsent = "its node is away"
)
