package replication

import (
	"cmp"
	"fmt"

	"github.com/droverhq/drover/sharding"
)

// A snapshot is read piece by piece while the shard is written to, so its rows are of several moments. All are at
// least as new as the position at which it began. The copy then gets every record behind that position. A record sets
// rows whatever they were, so the copy ends up with the owner's rows, and no disk has to keep an old state meanwhile.

// Stage says how far a copy has come.
type Stage uint8

// The stages, in order.
const (
	Queued   Stage = iota // it waits for its turn, or was given up
	Starting              // the owner's first record is on its way
	Offered
	Filling  // it gets the snapshot
	Catching // it gets the records, and holds up none
	Counted  // no record is sure without it
	Asked    // it has all that is sure, and the leader is asked for its entry
	InSet
)

// String gives the stage's name.
func (s Stage) String() string {
	return [...]string{"queued", "starting", "offered", "filling", "catching", "counted", "asked", "in set"}[s]
}

const (
	piecesAhead = 4 // that are on their way to one copy
	maxTries    = 3 // snapshots for one task
	smallLag    = 16 << 10
)

// join is the way of one copy into the set.
type join struct {
	*peer
	shard    *shard
	task     uint64
	failures int
	isSmall  bool // it runs in the queue of small joins
	isLarge  bool // it has turned out not to belong there
	attempt
}

// attempt is one snapshot and what follows it.
type attempt struct {
	try            uint64
	step           offerStep
	pieces, filled uint64 // sent, and acknowledged
	next           []byte // where the snapshot goes on
	scanning, last bool
	scannedAt      sharding.Instant // when the last piece was asked for
	bytes          int64            // of the pieces
	began          sharding.Instant // of the stage
	from           int64            // how far the log had come then, in bytes
	backlog        int64            // when catching began
	near           sharding.Instant // when all records were first on their way
	until          Position         // the stage ends when this record is through
}

// isOver says that the task has ended, or waits for its end.
func (j *join) isOver() bool {
	return j.shard.owner == nil || j.shard.owner.join != j || j.failed != ""
}

// retryJoin begins anew after a snapshot has failed.
func (m *Machine) retryJoin(s *shard, why string) {
	j := s.owner.join
	if j.failures++; j.failures < maxTries {
		m.restartJoin(s)
	} else {
		m.fail(s, j.peer, why)
	}
}

func (m *Machine) enter(j *join, stage Stage) {
	s := j.shard
	j.stage, j.began, j.since, j.sent = stage, m.at, m.at, j.acked
	j.from, j.backlog = s.upTo(s.end()), s.bytes(j.acked, s.end())
}

// advanceJoin takes the steps that have become possible.
func (m *Machine) advanceJoin(s *shard) {
	o, j := s.owner, s.owner.join
	// With a minimum, the first record may be unable to commit until this very replica is in the set.
	if j.stage == Starting && (o.shown >= j.until || s.copies.Min > 1 && o.durable >= j.until) {
		j.acked = min(j.acked, o.shown)
		if s.copies.Min > 0 && !s.copies.Fresh {
			j.step = comparing
		}
		m.enter(j, Offered)
		m.offer(j)
	}
	if j.stage == Filling && !j.scanning && !j.last && j.pieces-j.filled < piecesAhead && !m.scanYields(j) {
		j.scanning, j.scannedAt = true, m.at
		m.do(Scan{Place: s.place, Try: j.try, From: j.next})
	}
	if j.stage == Filling && j.last && j.filled == j.pieces {
		m.enter(j, Catching)
		m.feed(s, j.peer)
	}
	if j.stage == Catching && m.hasCaughtUp(j) {
		m.enter(j, Counted) // what is on its way goes once more, over the connection of records
		j.until = s.end()
		m.feed(s, j.peer)
	}
	if j.stage == Counted && min(j.acked, o.durable) >= j.until {
		j.stage, o.askAt = Asked, 0
		m.reviewSet(s)
	}
}

// hasCaughtUp says that a copy may count. Writers then wait for all that is on its way to it, so that should be little.
// A shard that is written to quickly has more on its way at all times.
func (m *Machine) hasCaughtUp(j *join) bool {
	s := j.shard
	if j.sent < s.logged {
		return false
	}
	j.near = cmp.Or(j.near, m.at)
	return s.bytes(j.acked, s.end()) <= smallLag || m.at.Sub(j.near) >= m.cfg.Patience
}

func (m *Machine) offer(j *join) {
	if m.roll.writes > 0 { // the roster has to name the store first
		j.since = m.at
		return
	}
	j.repeated = m.at
	msg := &Message{Kind: Offer, Try: j.try, Task: j.task, Mark: j.shard.mark(j.acked), Resume: j.step == resuming}
	msg.Lags, msg.Lost = j.acked < j.shard.owner.first, m.joinPriority(j) == blocking
	switch j.step {
	case verifying:
		j.since = m.at
		return
	case comparing:
		msg.Kind, msg.Mark = Compare, j.shard.base
	case copying, resuming:
	}
	m.send(j.shard, j.peer, msg)
}

func (m *Machine) joinAnswered(s *shard, msg *Message) {
	switch j := s.owner.join; {
	case msg.Kind == Refused:
		m.retryJoin(s, msg.Why)
	case msg.Kind == Busy && j.stage == Offered:
		j.since = m.at
	case msg.Kind == Compared && j.stage == Offered && j.step == comparing:
		m.compared(j, msg)
	case msg.Kind == Filled && j.stage == Offered && j.step == resuming:
		m.enter(j, Catching)
		m.feed(s, j.peer)
	case msg.Kind == Filled && j.stage == Offered && j.step == copying:
		m.enter(j, Filling)
	case msg.Kind == Filled && j.stage == Filling && msg.Number > j.filled && msg.Number <= j.pieces:
		j.filled, j.since = msg.Number, m.at
	}
}

func (m *Machine) scanned(ev Scanned) {
	s := m.shard(ev.Scan.Place)
	if s.owner == nil {
		return
	}
	j := s.owner.join
	if j == nil || j.try != ev.Scan.Try || j.stage != Filling && (j.stage != Offered || j.step != verifying) {
		return
	}
	if ev.Failure != "" {
		m.fail(s, j.peer, ev.Failure)
		return
	}
	if j.filled == j.pieces {
		j.since = m.at
	}
	if ev.Scan.Verify {
		j.step = copying
		m.offer(j)
		return
	}
	j.pieces++
	j.scanning, j.next, j.last = false, ev.Next, ev.Next == nil
	j.bytes += Size(ev.Rows)
	piece := &Message{Kind: Piece, Try: j.try, Number: j.pieces, Rows: ev.Rows}
	if j.last {
		piece.Whole = max(s.head.Applied.At, 1) // 0 would mean that more follows
	}
	piece.Sum = piece.checksum()
	m.send(s, j.peer, piece)
	m.advanceJoin(s)
}

// reviewJoin repeats an offer, and ends a join that gets nowhere.
func (m *Machine) reviewJoin(s *shard) {
	j := s.owner.join
	if j == nil || j.stage == Queued || j.stage >= Counted {
		return
	}
	m.watch(s)
	backlog := s.bytes(j.acked, s.end())
	outrun := backlog > m.cfg.MaxLog/int64(max(len(m.queueOf(j).running), 1)) ||
		j.stage == Catching && m.waited(j.began, m.grace()) && backlog > j.backlog
	switch {
	case outrun && j.stage < Filling:
		m.restartJoin(s)
	case outrun:
		m.fail(s, j.peer, fmt.Sprintf("writes outrun copying, and %d MiB of them wait: raise migration.rate or "+
			"migration.pause_log, or try again when less is written", backlog>>20))
	case j.stage == Offered && m.waited(j.since, 3*m.cfg.Patience):
		m.joins.mute[j.store] = m.at
		m.fail(s, j.peer, silent)
	case j.stage == Offered && m.waited(j.repeated, m.repeatAfter()/4):
		m.offer(j)
	case j.stage == Filling && j.filled < j.pieces && m.waited(j.since, m.grace()):
		m.retryJoin(s, silent)
	}
}
