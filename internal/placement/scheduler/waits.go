package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A move of a proxy's shard that nothing forces waits until the owner says that it may begin:
//
//	admit ──▶ wait ──the owner answers "idle", or is silent──▶ log entry
//	          │ ▲
//	          └─┘ check the guards again, and send AskIdle
//
// The log knows nothing of a wait, so nothing has to be aborted: a wait that is no longer wanted is dropped, a forced
// move overrides it, and the sources of a new leader find it again. The owner keeps the deadline
// (internal/proxy/idle).
//
// A waiting move leaves the pacing window, so any number may wait. The limit of its cause applies again when it
// starts.

const (
	askEvery = 250 * time.Millisecond
	// idleLasts is how long the answer "idle" counts. The owner holds new requests for at least as long.
	idleLasts = time.Second
	// answerTimeout is how long a silent owner delays a move.
	answerTimeout = 5 * time.Second
)

type waits struct {
	shards     map[uint32]*wait
	reviewedAt sharding.Instant
	dirty      bool // a move may start, or has not been asked about
}

// wait is an admitted move of a shard that is still Homed.
type wait struct {
	Intent
	decision protocol.Decision

	askAt     sharding.Instant // of the next question
	heardAt   sharding.Instant // of the last answer, or else the start of the wait
	idleUntil sharding.Instant // 0 if the shard is in use
	deadline  sharding.Instant // as the owner has reported it; 0: unknown
}

// hasIdleMoves reports whether moves may wait, and whether drained shards may return or be kept.
func (s *Scheduler) hasIdleMoves() bool { return !s.group.OffRules.IdleMoves }

// waitsForIdle reports whether the moves of a cause wait for their shards to be idle.
func (s *Scheduler) waitsForIdle(c Cause) bool {
	return policies[c].guards&inUse != 0 && s.view.IsProxy() && s.hasIdleMoves()
}

// beginWaits takes admitted moves. Those of a paced plan fill its window until their owners have answered.
func (s *Scheduler) beginWaits(d protocol.Decision, intents []Intent) {
	now := s.view.Now()
	for _, in := range intents {
		s.waits.shards[in.Shard] = &wait{Intent: in, decision: d, heardAt: now}
		if in.Cause == Rebalance {
			s.rebalance.window.begin(in.Shard, now)
		}
	}
	s.waits.dirty, s.scan.dirty = true, true // the scan may have left shards for a later batch
	s.reviewWaits()
}

func (s *Scheduler) endWait(i uint32) {
	delete(s.waits.shards, i)
	delete(s.rebalance.window.began, i)
}

// dropWait gives up a shard's waiting move, if it has one.
func (s *Scheduler) dropWait(i uint32) {
	w := s.waits.shards[i]
	if w == nil {
		return
	}
	if s.isCharged(&w.Intent) {
		s.budget.Refund(time.Duration(s.view.Now()), i, 0)
	}
	s.endWait(i)
	s.Rescan()
}

// OwnerAnswered takes an answer to AskIdle.
func (s *Scheduler) OwnerAnswered(from sharding.Member, answer *protocol.ShardsIdle) {
	now := s.view.Now()
	heard := func(shard sharding.ShardID, epoch sharding.Epoch, idleUntil, deadline sharding.Instant) {
		if w := s.waits.shards[uint32(shard)]; w != nil && w.from == from && w.epoch == epoch {
			w.heardAt, w.idleUntil, w.deadline = now, idleUntil, deadline
			if idleUntil == 0 {
				delete(s.rebalance.window.began, w.Shard)
			}
		}
	}
	for _, idle := range answer.Idle {
		heard(idle.Shard, idle.Epoch, now.Add(idleLasts), 0)
		s.waits.dirty = true
	}
	for _, used := range answer.InUse {
		heard(used.Shard, used.Epoch, 0, now.Add(time.Duration(used.Left)*time.Millisecond))
	}
}

// isWanted reports whether the source of a waiting move would still want it, and admit would still allow it.
func (s *Scheduler) isWanted(w *wait) bool {
	v, i, owner := s.view, w.Shard, s.ownerOf(w.Shard)
	seq, _ := v.Strategy()
	wanted := true
	switch w.Cause {
	case Drain, Shutdown:
		wanted = s.mustLeave(owner, i)
	case DrainReturn:
		_, expected := s.drained.shards[i]
		wanted = expected && !s.mustLeave(owner, i)
	case Colocation:
		wanted = v.Node(s.leadOf(i).Owner).Member == w.Target
	case PreferredNode:
		wanted = s.isOutranked(owner)
	case Rebalance:
		wanted = !v.Resharding()
	}
	return wanted && seq == w.decision.Seq && (w.Target.IsZero() || s.IsCandidate(w.Target)) &&
		(w.Cause == Shutdown) == s.keepsShards(owner) && !s.check(policies[w.Cause].guards, &w.Intent).refused()
}

// reviewWaits drops the moves that are no longer wanted, starts some whose shards are idle, and asks about the others.
func (s *Scheduler) reviewWaits() {
	ws, now := &s.waits, s.view.Now()
	interval := 5 * ScanInterval(len(ws.shards)) // below idleLasts, however many shards a type has
	if !ws.dirty || s.deciding {
		interval = max(interval, askEvery)
	}
	if len(ws.shards) == 0 || now < ws.reviewedAt.Add(interval) {
		return
	}
	ws.reviewedAt, ws.dirty = now, false
	s.view.Charge(len(ws.shards), costOfStandbys)
	var first *wait // of the batch, whose moves share its cause and decision
	var b batch
	var ask []*wait
	for _, i := range slices.Sorted(maps.Keys(ws.shards)) {
		w := ws.shards[i]
		if !s.isWanted(w) {
			s.dropWait(i)
			continue
		}
		ready := now < w.idleUntil || w.Cause != DrainReturn && now.Sub(w.heardAt) > answerTimeout
		if ready && first == nil && !s.deciding {
			first, b = w, s.newBatch(w.Cause)
		}
		if ready && first != nil && w.Cause == first.Cause && w.decision == first.decision &&
			!s.exceeds(policies[w.Cause].limit, &b, &w.Intent) {
			b.add(w.Intent, s.view.Owners()[i])
			s.endWait(i)
			continue
		}
		if len(b.admitted) == 0 { // a cause that is at its limit must not hold up the others
			first = nil
		}
		ws.dirty = ws.dirty || ready
		if now >= w.askAt {
			w.askAt, ask = now.Add(askEvery), append(ask, w)
		}
	}
	s.askOwners(ask)
	if first == nil {
		return
	}
	d := first.decision
	if pass, _, _ := s.view.LastPass(); d.Pass != pass { // the log would refuse it as outdated
		d.Pass = 0
	}
	s.propose(d, b.admitted)
}

func (s *Scheduler) askOwners(list []*wait) {
	var owners []sharding.Member
	asks := map[sharding.Member]*protocol.AskIdle{}
	for _, w := range list {
		if asks[w.from] == nil {
			asks[w.from], owners = &protocol.AskIdle{}, append(owners, w.from)
		}
		shards := &asks[w.from].Shards
		if w.Cause == DrainReturn {
			shards = &asks[w.from].Returns
		}
		*shards = append(*shards, protocol.ShardEpoch{Shard: sharding.ShardID(w.Shard), Epoch: w.epoch})
	}
	for _, owner := range owners {
		s.view.AskIdle(owner, asks[owner])
	}
}

// showWaits shows a strategy each waiting shard as busy at its target. It leaves out returns, which may never happen:
// the node that has just restarted must look as empty as it is.
func (s *Scheduler) showWaits(in *pluginapi.Snapshot) {
	if len(s.waits.shards) == 0 {
		return
	}
	s.view.Charge(len(s.waits.shards), CostOfInput)
	rest := in.Busy
	in.Busy = make([]pluginapi.Busy, 0, len(rest)+len(s.waits.shards))
	for i := range s.view.NumShards() {
		if len(rest) > 0 && rest[0].Shard == i {
			in.Busy, rest = append(in.Busy, rest[0]), rest[1:]
		} else if w := s.waits.shards[i]; w != nil && w.Cause != DrainReturn {
			in.Busy = append(in.Busy, pluginapi.Busy{Shard: i, Target: in.NodeIndex(string(w.Target.Node))})
		}
	}
}

// explainWait describes a waiting move for an operator.
func (s *Scheduler) explainWait(w *wait) string {
	what := "its move"
	if !w.Target.IsZero() {
		what += " to node " + string(w.Target.Node)
	}
	what = fmt.Sprintf("%s (%s) waits until the shard is idle", what, w.Cause)
	switch {
	case w.Cause == DrainReturn:
		return fmt.Sprintf("%s, and is given up in %s", what, s.timeUntil(s.drained.holdUntil))
	case w.deadline == 0:
		return what
	}
	return fmt.Sprintf("%s, for at most %s more (proxy.move_wait)", what, s.timeUntil(w.deadline))
}

func (s *Scheduler) timeUntil(t sharding.Instant) time.Duration {
	return max(t.Sub(s.view.Now()), time.Second).Round(time.Second)
}
