// Package idle decides, on the owner of a proxy's shards, when one that the leader wants to move may go.
//
// The leader repeats AskIdle while a move waits. A shard may go once it is idle, or at its deadline. The owner keeps
// that deadline, so an election does not restart it. A return has none, and also waits for streams.
//
// If moves wait for streams, a session that begins during the wait gets a whole MoveWait too, up to Policy.Longest. A
// shard that is past such a deadline is treated like an idle one, so that no session begins just before its handoff.
//
// A shard with steady traffic is never idle by itself. So if all its open requests are young, it holds new ones for a
// moment to see whether the others end. A shard that has been reported as idle holds them until its handoff:
//
//	in use ──only young requests──▶ trial ──they have ended──▶ reported as idle ──▶ handoff
//	   ▲                              │ trialTime                 │ idleHold
//	   └──────────────────────────────┴───────────────────────────┘ then holdPause
//
// Every hold ends by itself, so a leader that fails or changes its mind delays requests only briefly.
//
// The package has no clock, goroutine or network. Package proxy and the simulation run it.
package idle

import (
	"maps"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// trialTime is the length of a trial, and the greatest age of a request that allows one.
	trialTime = time.Second
	holdPause = 5 * time.Second
	// idleHold is how long an idle shard holds new requests. It is reported as idle while half of that is left.
	idleHold = 2 * time.Second
	// askTimeout is the silence after which the leader is taken to have dropped the move.
	askTimeout = time.Second
	// forgetAfter is how long the deadline is kept beyond that. It outlasts an election.
	forgetAfter = 30 * time.Second
	// maxWaits bounds a wait that new sessions extend, as a multiple of MoveWait.
	maxWaits = 4
	// MaxSessions is the most sessions with which a shard's wait is extended. A fuller one would hardly become idle.
	MaxSessions = 5
)

// Policy is what the moves of a type wait for. They always wait for requests.
type Policy struct {
	MoveWait      time.Duration
	Streams, Keys bool
	End           time.Time // no wait lasts beyond it; zero unless the node shuts down
}

// Longest returns how long a move can wait.
func (p Policy) Longest() time.Duration {
	if p.Streams {
		return maxWaits * p.MoveWait
	}
	return p.MoveWait
}

// Use is what a move of a shard would interrupt.
type Use struct {
	Keys, Streams bool
	Oldest        time.Time // when the oldest open request began; zero if there is none
	Newest        time.Time // when the youngest session began; zero if there is none
	Crowded       bool      // it has over MaxSessions, and Newest does not count
}

// Table has the shards that the leader wants to move. The zero value is empty.
type Table struct {
	shards  map[sharding.ShardID]*shard
	askedAt time.Time // of the last question
}

type shard struct {
	epoch    sharding.Epoch
	askedAt  time.Time // most recently
	isReturn bool      // according to that question
	began    time.Time // of the wait; zero while only returns have been asked about
	deadline time.Time // as of the last question

	heldUntil time.Time // the end of the last hold
	reported  bool      // the shard was reported as idle during that hold
	delayed   bool      // that hold has delayed a request
}

// Answer answers the leader.
func (t *Table) Answer(now time.Time, p Policy, ask *protocol.AskIdle, use func(protocol.ShardEpoch) Use,
) *protocol.ShardsIdle {
	if t.shards == nil {
		t.shards = map[sharding.ShardID]*shard{}
	}
	maps.DeleteFunc(t.shards, func(_ sharding.ShardID, s *shard) bool { return now.Sub(s.askedAt) > forgetAfter })
	t.askedAt = now
	answer := &protocol.ShardsIdle{Type: ask.Type}
	for k, list := range [...][]protocol.ShardEpoch{ask.Shards, ask.Returns} {
		for _, se := range list {
			s := t.shards[se.Shard]
			if s != nil && s.epoch > se.Epoch { // a late question
				continue
			}
			if s == nil || s.epoch < se.Epoch {
				s = &shard{epoch: se.Epoch}
				t.shards[se.Shard] = s
			}
			s.askedAt, s.isReturn = now, k == 1
			if s.mayGo(now, p, use(se)) {
				answer.Idle = append(answer.Idle, se)
				continue
			}
			left := uint32(max(s.left(now, p), 0).Milliseconds())
			answer.InUse = append(answer.InUse, protocol.ShardInUse{Shard: se.Shard, Epoch: se.Epoch, Left: left})
		}
	}
	return answer
}

// mayGo updates the deadline, and reports whether the handoff may begin.
func (s *shard) mayGo(now time.Time, p Policy, u Use) bool {
	if s.isReturn {
		return s.report(now, p, u)
	}
	if s.began.IsZero() {
		s.began = now
	}
	wait, longest := p.MoveWait, p.Longest()
	if u.Crowded {
		longest = wait
	}
	if u.Newest.After(s.began) {
		wait = min(u.Newest.Sub(s.began)+wait, longest)
	}
	s.deadline = s.began.Add(wait)
	switch {
	case !s.isOverdue(now, p):
		return s.report(now, p, u)
	case now.Sub(s.began) >= longest, !p.End.IsZero() && !now.Before(p.End):
		return true
	}
	return s.report(now, p, Use{})
}

// CutsShort reports whether the handoff of a shard that has reached its deadline ends a session before its MoveWait.
// It leaves out shutdowns, whose limit is their own.
func (t *Table) CutsShort(now time.Time, p Policy, se protocol.ShardEpoch, session time.Time) bool {
	s := t.shards[se.Shard]
	return s != nil && s.epoch == se.Epoch && p.Streams && p.End.IsZero() && s.isOverdue(now, p) &&
		session.After(s.began) && now.Sub(session) < p.MoveWait
}

// Active reports whether the last question is so recent that Holds may report true.
func (t *Table) Active(now time.Time) bool {
	return now.Sub(t.askedAt) < max(idleHold, askTimeout+trialTime)
}

// Holds reports whether a new request has to wait. It calls use only while the leader asks about the shard.
func (t *Table) Holds(now time.Time, p Policy, se protocol.ShardEpoch, use func(protocol.ShardEpoch) Use) bool {
	s := t.shards[se.Shard]
	if s == nil || s.epoch != se.Epoch {
		return false
	}
	// A client that sends long requests one after the other leaves gaps that the leader's questions would miss.
	if now.Sub(s.askedAt) < askTimeout && !s.isOverdue(now, p) && !now.Before(s.heldUntil) {
		s.review(now, p, use(se))
	}
	held := now.Before(s.heldUntil)
	s.delayed = s.delayed || held
	return held
}

// Waiting returns how many shards wait for their deadline, and the time until the last of those.
func (t *Table) Waiting(now time.Time, p Policy) (shards int, longest time.Duration) {
	for _, s := range t.shards { // unordered: only counts
		if left := s.left(now, p); left > 0 && now.Sub(s.askedAt) < askTimeout {
			shards, longest = shards+1, max(longest, left)
		}
	}
	return shards, longest
}

// left returns the time until the deadline, or 0 for a return.
func (s *shard) left(now time.Time, p Policy) time.Duration {
	switch {
	case s.isReturn:
		return 0
	case !p.End.IsZero() && p.End.Before(s.deadline):
		return p.End.Sub(now)
	}
	return s.deadline.Sub(now)
}

func (s *shard) isOverdue(now time.Time, p Policy) bool { return !s.isReturn && s.left(now, p) <= 0 }

// review begins a trial if that may make the shard idle. It reports whether the shard is idle and held.
func (s *shard) review(now time.Time, p Policy, u Use) bool {
	empty := u.Oldest.IsZero()
	if u.Keys && p.Keys || u.Streams && (p.Streams || s.isReturn) || !empty && now.Sub(u.Oldest) > trialTime {
		return false
	}
	// An empty shard need not pause, unless it has just delayed requests for a move that did not come.
	if since := now.Sub(s.heldUntil); since >= holdPause || since >= 0 && empty && !(s.reported && s.delayed) {
		s.heldUntil, s.reported, s.delayed = now.Add(trialTime), false, false
	}
	return empty && now.Before(s.heldUntil)
}

// report reports whether the shard is idle, and will stay so for long enough to begin its handoff.
func (s *shard) report(now time.Time, p Policy, u Use) bool {
	if !s.review(now, p, u) {
		return false
	}
	if !s.reported || !s.delayed {
		s.heldUntil, s.reported = now.Add(idleHold), true
	}
	return s.heldUntil.Sub(now) >= idleHold/2
}
