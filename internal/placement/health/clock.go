package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
)

// A durable entity persists the highest time that it has seen, so it must never see a wrong one. A node therefore keeps
// the cluster's time as an offset from its monotonic clock, and uses its wall clock only while that agrees.
//
// The offset is decided by a vote of the node and the peers that it probes. The largest group of clocks that agree
// wins, and among equal groups the one with the clock that has been right for longest. A node whose clock has jumped
// votes with the time from before the jump for StepHold. A brief step thus has no effect even if all nodes make it,
// and a lasting one is adopted. There is always a result, so no node ever waits for a majority of clocks.
const (
	// MaxSkew is the largest difference between two clocks that agree.
	MaxSkew = time.Minute
	// StepHold is how long a step must last before a node votes for it.
	StepHold = 5 * time.Minute

	// SettleWithin is how long a node that has started waits for the clocks of silent peers.
	SettleWithin = time.Second

	maxClockDelay = 5 * time.Second // of an echo that counts as a vote
	steadyMargin  = 2 * time.Second // covers the errors in comparing Vote.Steady between nodes
)

// Vote is a node's opinion of the time of day.
type Vote struct {
	Time int64 // ns since 1970; 0: there is no vote
	// Steady is how long the node's wall clock has agreed with the cluster's time. It is negative while it does not.
	Steady time.Duration
}

// ballot is a Vote in terms of this node's monotonic clock.
type ballot struct {
	offset time.Duration // of the time of day
	steady time.Duration
	at     sharding.Instant // of its arrival; 0: there is none
}

// ClockStatus is the result of a vote.
type ClockStatus struct {
	Offset time.Duration // the cluster's time, in ns since 1970, minus the monotonic clock
	Skew   time.Duration // the wall clock minus the cluster's time; 0 while they agree
	// Disputed is how far the wall clock is ahead of a peer's, if the vote between them was a tie. Each keeps its own.
	Disputed time.Duration
	// Settled says that a peer has confirmed the wall clock, or that no further vote is to be expected.
	Settled bool
}

// Fault describes the problem, or is empty.
func (s ClockStatus) Fault() string {
	describe := func(d time.Duration) string {
		if d < 0 {
			return fmt.Sprint(d.Abs().Round(time.Second), " behind")
		}
		return fmt.Sprint(d.Round(time.Second), " ahead of")
	}
	switch {
	case s.Skew != 0:
		return "its clock is " + describe(s.Skew) + " the cluster's time, which it uses instead"
	case s.Disputed != 0:
		return "its clock is " + describe(s.Disputed) + " that of a peer, and no majority says which is right"
	}
	return ""
}

// clock is the Monitor's state of the time of day.
type clock struct {
	status  ClockStatus
	known   bool
	began   sharding.Instant // of the first vote
	agreed  sharding.Instant // when the wall clock last agreed with the cluster's time
	steady  sharding.Instant // since when it has
	probing sharding.Instant // since when the node has probed its peers; 0: it has not
}

// Agree reports whether two offsets are close enough to count as the same time.
func Agree(a, b time.Duration) bool { return (a - b).Abs() <= MaxSkew }

// hold returns how long a step of the wall clock is ignored. A clock that was ahead only since the start is soon
// corrected, because a time in the future does lasting damage.
func (c *clock) hold(wall time.Duration) time.Duration {
	if wall < c.status.Offset {
		return min(StepHold, c.agreed.Sub(c.began))
	}
	return StepHold
}

// ownBallot returns this node's vote, given the offset of its wall clock.
func (c *clock) ownBallot(now sharding.Instant, wall time.Duration) ballot {
	switch {
	case !c.known:
		return ballot{offset: wall}
	case Agree(wall, c.status.Offset):
		return ballot{offset: wall, steady: now.Sub(c.steady)}
	case now.Sub(c.agreed) < c.hold(wall):
		return ballot{offset: c.status.Offset, steady: -time.Hour}
	}
	return ballot{offset: wall, steady: -time.Hour}
}

// Vote returns this node's vote for an echo. wall is in ns since 1970.
func (m *Monitor) Vote(now sharding.Instant, wall int64) Vote {
	b := m.clock.ownBallot(now, time.Duration(wall-int64(now)))
	return Vote{Time: int64(now) + int64(b.offset), Steady: b.steady}
}

// takeVote records the vote in the echo that the link waits for.
func (l *link) takeVote(now sharding.Instant, p Probe) {
	if p.Vote.Time != 0 && l.waiting && p.Seq == l.seq && now.Sub(l.askedAt) <= maxClockDelay {
		l.ballot = ballot{offset: time.Duration(p.Vote.Time - int64(now)), steady: p.Vote.Steady, at: now}
	}
}

// JudgeClock holds a vote. It must be called several times a second, so that drift does not add up to a step.
func (m *Monitor) JudgeClock(now sharding.Instant, wall int64) ClockStatus {
	c, own := &m.clock, time.Duration(wall-int64(now))
	if !c.known {
		c.known, c.status.Offset, c.began, c.agreed, c.steady = true, own, now, now, now
	}
	ballots, absent, pending := []ballot{c.ownBallot(now, own)}, false, false
	for _, l := range m.links {
		if l.ballot.at != 0 && now.Sub(l.ballot.at) < staleAfter {
			ballots = append(ballots, l.ballot)
		} else if l.ballot.at != 0 {
			absent = true
		}
		pending = pending || !l.answered
	}
	mine := tally(ballots, ballots[0])
	rival := group{}
	for _, b := range ballots[1:] {
		if g := tally(ballots, b); !Agree(b.offset, mine.offset) && g.compare(rival) > 0 {
			rival = g
		}
	}

	next := ClockStatus{Offset: mine.offset}
	switch order := mine.compare(rival); {
	case order < 0:
		next.Offset = rival.offset
	case order == 0 && mine.steady >= 0:
		next.Disputed = mine.offset - rival.offset
	case order == 0, len(ballots) == 1 && absent && mine.steady < 0: // nothing confirms a change
		next.Offset = c.status.Offset
	}
	if Agree(own, next.Offset) {
		next.Offset, c.agreed = own, now
	} else {
		next.Skew, c.steady = own-next.Offset, now
	}
	next.Settled = c.status.Settled ||
		c.probing != 0 && (mine.size > 1 || !pending || now.Sub(c.probing) >= SettleWithin)
	c.status = next
	return next
}

// group is the ballots that agree with an offset.
type group struct {
	offset time.Duration
	size   int
	steady time.Duration // the longest
}

func tally(ballots []ballot, with ballot) group {
	g := group{offset: with.offset, steady: with.steady}
	for _, b := range ballots {
		if Agree(b.offset, with.offset) {
			g.size, g.steady = g.size+1, max(g.steady, b.steady)
		}
	}
	return g
}

func (g group) compare(o group) int {
	if g.size != o.size || (g.steady-o.steady).Abs() <= steadyMargin {
		return cmp.Compare(g.size, o.size)
	}
	return cmp.Compare(g.steady, o.steady)
}
