package replication

import (
	"cmp"
	"fmt"

	"github.com/droverhq/drover/sharding"
)

// A snapshot is read piece by piece while the shard is being written, so its rows come from different times. All are
// at least as new as the position at which it began. The joiner then gets every record after that position. A record
// overwrites rows regardless of their values, so the joiner ends up with the owner's rows, and no disk has to keep an
// old state meanwhile.

// Stage is how far a follower has come on its way into the set.
type Stage uint8

// The stages, in order.
const (
	Queued   Stage = iota // it waits for a slot, or has failed
	Starting              // the owner waits until its log so far is applied, or durable if the minimum is above 1
	Offered               // the owner waits for it to accept an offer; see offerStep
	Filling               // it receives the snapshot
	Catching              // it receives records, but commits do not wait for it
	Counted               // commits wait for it from here on
	Asked                 // it has every committed record, and the owner asks the leader to add it
	InSet                 // the map has it in the set
)

// String returns the stage's name.
func (s Stage) String() string {
	return [...]string{"queued", "starting", "offered", "filling", "catching", "counted", "asked", "in set"}[s]
}

const (
	maxPiecesInFlight = 4        // unacknowledged pieces for one joiner
	maxTries          = 3        // attempts for one task
	smallLag          = 16 << 10 // the backlog, in bytes, at which a joiner can be counted
)

// join is the owner's state for adding one replica to the set.
type join struct {
	*peer
	shard    *shard
	task     uint64 // the map's task; the join ends when that changes
	failures int    // the attempts that have failed
	isSmall  bool   // it is in the queue of small joins
	isLarge  bool   // it has turned out to need a snapshot, so it is never small again
	attempt
}

// attempt is one try at a join: a snapshot or a resumption, and the records after it.
type attempt struct {
	try            uint64 // its number, unique in this process
	step           offerStep
	pieces, filled uint64           // how many pieces were sent, and how many acknowledged
	next           []byte           // where the next Scan continues
	scanning, last bool             // a Scan is pending; the last piece was sent
	scannedAt      sharding.Instant // when the latest Scan was emitted
	bytes          int64            // the size of the pieces sent
	stageBegan     sharding.Instant // when the current stage began
	stageOffset    int64            // the offset of the log's end at that time
	backlog        int64            // the bytes of records that the joiner lacked at that time
	allSentAt      sharding.Instant // when it had first been sent all records
	until          Position         // the end of the log when the stage Starting or Counted began
}

// isOver reports whether the join's task has ended, or the join has failed.
func (j *join) isOver() bool {
	return j.shard.owner == nil || j.shard.owner.join != j || j.failure != ""
}

// retryJoin restarts a join whose attempt has failed, or fails it after maxTries.
func (m *Machine) retryJoin(s *shard, why string) {
	j := s.owner.join
	j.failures++
	if j.failures < maxTries {
		m.restartJoin(s)
	} else {
		m.failPeer(s, j.peer, why)
	}
}

func (m *Machine) enterStage(j *join, stage Stage) {
	s := j.shard
	j.stage, j.stageBegan, j.since, j.sent = stage, m.now, m.now, j.acked
	j.stageOffset, j.backlog = s.offset(s.end()), s.bytes(j.acked, s.end())
}

// advanceJoin moves a join through the stages whose conditions are met.
func (m *Machine) advanceJoin(s *shard) {
	o, j := s.owner, s.owner.join
	// With a minimum, the first record may be unable to commit until this very replica is in the set.
	if j.stage == Starting && (o.applied >= j.until || s.replicas.Min > 1 && o.durable >= j.until) {
		j.acked = min(j.acked, o.applied)
		if s.replicas.Min > 0 && !s.replicas.Fresh {
			j.step = comparing
		}
		m.enterStage(j, Offered)
		m.sendOffer(j)
	}
	if j.stage == Filling && !j.scanning && !j.last && j.pieces-j.filled < maxPiecesInFlight && !m.scanYields(j) {
		j.scanning, j.scannedAt = true, m.now
		m.emit(Scan{Place: s.place, Try: j.try, From: j.next})
	}
	if j.stage == Filling && j.last && j.filled == j.pieces {
		m.enterStage(j, Catching)
		m.sendPending(s, j.peer)
	}
	if j.stage == Catching && m.hasCaughtUp(j) {
		m.enterStage(j, Counted) // the records in flight are resent on the ordinary connection
		j.until = s.end()
		m.sendPending(s, j.peer)
	}
	if j.stage == Counted && min(j.acked, o.durable) >= j.until {
		j.stage, o.requestAt = Asked, 0
		m.reviewSet(s)
	}
}

// hasCaughtUp reports whether a joiner may be counted. Writes then wait for its backlog, so that should be small. A
// busy shard's backlog may never be small, so Config.Timeout after all records were first sent is enough too.
func (m *Machine) hasCaughtUp(j *join) bool {
	s := j.shard
	if j.sent < s.logged {
		return false
	}
	j.allSentAt = cmp.Or(j.allSentAt, m.now)
	return s.bytes(j.acked, s.end()) <= smallLag || m.now.Sub(j.allSentAt) >= m.cfg.Timeout
}

// sendOffer sends the Offer or Compare that the join's step calls for.
func (m *Machine) sendOffer(j *join) {
	if m.rosters.writes > 0 { // the roster has to name the store first
		j.since = m.now
		return
	}
	j.resentAt = m.now
	msg := &Message{Kind: Offer, Try: j.try, Task: j.task, Mark: j.shard.mark(j.acked), Resume: j.step == resuming}
	msg.Lags, msg.Lost = j.acked < j.shard.owner.first, m.joinPriority(j) == blocking
	switch j.step {
	case verifying:
		j.since = m.now
		return
	case comparing:
		msg.Kind, msg.Mark = Compare, j.shard.base
	case copying, resuming:
	}
	m.send(j.shard, j.peer, msg)
}

func (m *Machine) handleJoinReply(s *shard, msg *Message) {
	switch j := s.owner.join; {
	case msg.Kind == Refused:
		m.retryJoin(s, msg.Why)
	case msg.Kind == Busy && j.stage == Offered:
		j.since = m.now
	case msg.Kind == Compared && j.stage == Offered && j.step == comparing:
		m.handleCompared(j, msg)
	case msg.Kind == Filled && j.stage == Offered && j.step == resuming:
		m.enterStage(j, Catching)
		m.sendPending(s, j.peer)
	case msg.Kind == Filled && j.stage == Offered && j.step == copying:
		m.enterStage(j, Filling)
	case msg.Kind == Filled && j.stage == Filling && msg.Number > j.filled && msg.Number <= j.pieces:
		j.filled, j.since = msg.Number, m.now
	}
}

// handleScanned sends the next piece of a snapshot, or the offer if the scan was a verification.
func (m *Machine) handleScanned(ev Scanned) {
	s := m.shard(ev.Scan.Place)
	if s.owner == nil {
		return
	}
	j := s.owner.join
	if j == nil || j.try != ev.Scan.Try || j.stage != Filling && (j.stage != Offered || j.step != verifying) {
		return
	}
	if ev.Failure != "" {
		m.failPeer(s, j.peer, ev.Failure)
		return
	}
	if j.filled == j.pieces {
		j.since = m.now
	}
	if ev.Scan.Verify {
		j.step = copying
		m.sendOffer(j)
		return
	}
	j.pieces++
	j.scanning, j.next, j.last = false, ev.Next, ev.Next == nil
	j.bytes += Size(ev.Rows)
	piece := &Message{Kind: Piece, Try: j.try, Number: j.pieces, Rows: ev.Rows}
	if j.last {
		piece.CompleteAt = max(s.head.Applied.At, 1) // 0 would mean that more follows
	}
	piece.Sum = piece.checksum()
	m.send(s, j.peer, piece)
	m.advanceJoin(s)
}

// reviewJoin repeats an offer, and ends a join that makes no progress.
func (m *Machine) reviewJoin(s *shard) {
	j := s.owner.join
	if j == nil || j.stage == Queued || j.stage >= Counted {
		return
	}
	m.watch(s)
	backlog := s.bytes(j.acked, s.end())
	outrun := backlog > m.cfg.MaxLog/int64(max(len(m.queueOf(j).running), 1)) ||
		j.stage == Catching && m.elapsed(j.stageBegan, m.longTimeout()) && backlog > j.backlog
	switch {
	case outrun && j.stage < Filling:
		m.restartJoin(s)
	case outrun:
		m.failPeer(s, j.peer, fmt.Sprintf("writes outrun copying, and %d MiB of them wait: raise migration.rate or "+
			"migration.pause_log, or try again when less is written", backlog>>20))
	case j.stage == Offered && m.elapsed(j.since, 3*m.cfg.Timeout):
		m.joins.silentAt[j.store] = m.now
		m.failPeer(s, j.peer, reasonSilent)
	case j.stage == Offered && m.elapsed(j.resentAt, m.retryInterval()/4):
		m.sendOffer(j)
	case j.stage == Filling && j.filled < j.pieces && m.elapsed(j.since, m.longTimeout()):
		m.retryJoin(s, reasonSilent)
	}
}
