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

// waitList has the admitted moves that wait for their shards to be idle.
type waitList struct {
	view   *View
	moves  *moveTracker
	budget *budget
	window *window // of the rebalancer
	waitPipeline

	shards     map[uint32]*wait // at most one for each shard
	reviewedAt sharding.Instant // of the last run
	dirty      bool             // a move may start, or has not been asked about
}

// waitPipeline is what a waiting move needs of the Scheduler, which documents the methods.
type waitPipeline interface {
	isWanted(*wait) bool
	newBatch(Cause) batch
	exceeds(limit, *batch, *Intent) bool
	propose(protocol.Decision, []Intent)
	Rescan()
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
func (v *View) hasIdleMoves() bool { return !v.config.OffRules.IdleMoves }

// waitsForIdle reports whether the moves of a cause wait for their shards to be idle.
func (v *View) waitsForIdle(c Cause) bool {
	return sourceRules[c].guards&inUse != 0 && v.kind().waitsForIdle && v.hasIdleMoves()
}

// begin takes admitted moves. Those of a paced plan fill its window until their owners have answered.
func (l *waitList) begin(d protocol.Decision, intents []Intent) {
	now := l.view.Now()
	for _, in := range intents {
		l.shards[in.Shard] = &wait{Intent: in, decision: d, heardAt: now}
		if in.Cause == Rebalance {
			l.window.begin(in.Shard, now)
		}
	}
	l.dirty = true
	l.run()
}

// end removes a wait, and frees its place in the window.
func (l *waitList) end(i uint32) {
	delete(l.shards, i)
	delete(l.window.began, i)
}

// drop gives up a shard's waiting move, if it has one.
func (l *waitList) drop(i uint32) {
	w := l.shards[i]
	if w == nil {
		return
	}
	if l.view.isCharged(&w.Intent) {
		l.budget.Refund(time.Duration(l.view.Now()), i, 0)
	}
	l.end(i)
	l.Rescan()
}

// run drops the moves that are no longer wanted, starts some whose shards are idle, and asks about the others.
func (l *waitList) run() {
	now := l.view.Now()
	interval := 5 * ScanInterval(len(l.shards)) // below idleLasts, however many shards a type has
	if !l.dirty || l.moves.deciding {
		interval = max(interval, askEvery)
	}
	if len(l.shards) == 0 || now < l.reviewedAt.Add(interval) {
		return
	}
	l.reviewedAt, l.dirty = now, false
	l.view.Charge(len(l.shards), costOfStandbys)
	var first *wait // of the batch, whose moves share its cause and decision
	var b batch
	var ask []*wait
	for _, i := range slices.Sorted(maps.Keys(l.shards)) {
		w := l.shards[i]
		if !l.isWanted(w) {
			l.drop(i)
			continue
		}
		ready := now < w.idleUntil || w.Cause != DrainReturn && now.Sub(w.heardAt) > answerTimeout
		if ready && first == nil && !l.moves.deciding {
			first, b = w, l.newBatch(w.Cause)
		}
		if ready && first != nil && w.Cause == first.Cause && w.decision == first.decision &&
			!l.exceeds(sourceRules[w.Cause].limit, &b, &w.Intent) {
			b.add(w.Intent, l.view.Owners()[i])
			l.end(i)
			continue
		}
		if len(b.admitted) == 0 { // a cause that is at its limit must not hold up the others
			first = nil
		}
		l.dirty = l.dirty || ready
		if now >= w.askAt {
			w.askAt, ask = now.Add(askEvery), append(ask, w)
		}
	}
	l.askOwners(ask)
	if first == nil {
		return
	}
	d := first.decision
	if pass, _, _ := l.view.LastPass(); d.Pass != pass { // the log would refuse it as outdated
		d.Pass = 0
	}
	l.propose(d, b.admitted)
}

// askOwners sends one AskIdle to each owner of some waiting shards.
func (l *waitList) askOwners(list []*wait) {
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
		l.view.AskIdle(owner, asks[owner])
	}
}

// show shows a strategy each waiting shard as busy at its target. It leaves out returns, which may never happen:
// the node that has just restarted must look as empty as it is.
func (l *waitList) show(in *pluginapi.Snapshot) {
	if len(l.shards) == 0 {
		return
	}
	l.view.Charge(len(l.shards), CostOfInput)
	rest := in.Busy
	in.Busy = make([]pluginapi.Busy, 0, len(rest)+len(l.shards))
	for i := range l.view.NumShards() {
		if len(rest) > 0 && rest[0].Shard == i {
			in.Busy, rest = append(in.Busy, rest[0]), rest[1:]
		} else if w := l.shards[i]; w != nil && w.Cause != DrainReturn {
			in.Busy = append(in.Busy, pluginapi.Busy{Shard: i, Target: in.NodeIndex(string(w.Target.Node))})
		}
	}
}

// explain describes a waiting move for an operator.
func (l *waitList) explain(i uint32, returnsUntil sharding.Instant) string {
	w := l.shards[i]
	what := "its move"
	if !w.Target.IsZero() {
		what += " to node " + string(w.Target.Node)
	}
	what = fmt.Sprintf("%s (%s) waits until the shard is idle", what, w.Cause)
	switch {
	case w.Cause == DrainReturn:
		return fmt.Sprintf("%s, and is given up in %s", what, l.view.timeUntil(returnsUntil))
	case w.deadline == 0:
		return what
	}
	return fmt.Sprintf("%s, for at most %s more (proxy.move_wait)", what, l.view.timeUntil(w.deadline))
}

// answered takes an answer to AskIdle.
func (l *waitList) answered(from sharding.Member, answer *protocol.ShardsIdle) {
	now := l.view.Now()
	heard := func(shard sharding.ShardID, epoch sharding.Epoch, idleUntil, deadline sharding.Instant) {
		if w := l.shards[uint32(shard)]; w != nil && w.from == from && w.epoch == epoch {
			w.heardAt, w.idleUntil, w.deadline = now, idleUntil, deadline
			if idleUntil == 0 {
				delete(l.window.began, w.Shard)
			}
		}
	}
	for _, idle := range answer.Idle {
		heard(idle.Shard, idle.Epoch, now.Add(idleLasts), 0)
		l.dirty = true
	}
	for _, used := range answer.InUse {
		heard(used.Shard, used.Epoch, 0, now.Add(time.Duration(used.Left)*time.Millisecond))
	}
}
