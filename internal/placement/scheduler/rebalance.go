package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The strategy is asked to rebalance at once when the candidates or the strategy have changed. Otherwise it is asked at
// the interval, but not just after a move, whose own load must not cause the next one.
//
// If moves_per_pass is a number, the admitted moves of a plan all start together. If it is 0, they are paced:
//
//	plan ──▶ queue ──▶ window ──▶ handoffs ──▶ started on the new owner
//	                     ▲                         │
//	                     └──── how long it took ───┘
//
// A strategy that has taken all that it was offered is asked for more as soon as the queue is empty, unless it moves
// shards that it has moved before.
//
// Copies of large shards can fill the window for hours, while a node becomes overloaded. So a plan that waits for
// copies is replaced after StalePlan, and moves that copy nothing go first and do not wait for them. Their time
// does not count. Otherwise, with slow handoffs, each plan would end before its copies, and the next would undo it.

const (
	// RepeatedMoves limits a plan that moves a shard which the strategy has moved already.
	RepeatedMoves = 100
	// StalePlan is how long a plan may wait for copies before the strategy is asked again.
	StalePlan = 10 * time.Second

	defaultCooldown = 2 * time.Second
)

type rebalance struct {
	due    protocol.Cause    // why the strategy is to be asked at once; "": it is not
	resume protocol.Cause    // of the last plan, if the strategy has more to do; "": it has not
	last   sharding.Instant  // of the last call
	moved  metadata.ShardSet // by the strategy, since it or the candidates last changed

	decision protocol.Decision // of the queue
	queue    []Intent
	lastFree sharding.Instant // when a queued move that copies nothing last started
	window   window
	open     []uint32 // shards with state that the strategy wants moved without saying where
}

// discard forgets the rest of a plan.
func (r *rebalance) discard() { r.queue, r.resume = nil, "" }

// isPaced reports whether the window limits the moves of a strategy, and not a number.
func isPaced(spec *protocol.StrategySpec) bool { return spec.MovesPass == 0 }

// runRebalance is the source for the strategy's own moves.
func (s *Scheduler) runRebalance() {
	v, r := s.view, &s.rebalance
	// During a reshard, the strategy would even out counts that are about to change.
	if len(s.hosts.candidates) == 0 || s.isPaused(Rebalance) || !s.hasModule() || v.Resharding() {
		r.discard()
		return
	}
	if s.deciding || v.Overdue() || s.allocatesInBulk() {
		return
	}
	now, stale := v.Now(), false
	if r.due == "" && len(r.queue) > 0 {
		s.startQueued()
		stale = len(s.copying) > 0 && now >= max(r.last, r.lastFree).Add(StalePlan)
		if s.deciding || !stale {
			return
		}
	}
	trigger, resumes, cooled := r.due, false, now >= s.lastMove.Add(s.group.MoveCooldown)
	switch {
	case trigger != "":
	case r.resume != "" && cooled:
		trigger, resumes = r.resume, true
	case now < r.last.Add(s.group.RebalanceInterval):
		return
	case now >= s.lastMove.Add(cmp.Or(max(s.group.MoveCooldown, 0), defaultCooldown)):
		trigger = protocol.CauseInterval
	case stale && cooled: // copies that keep ending would never let the default cooldown pass
		trigger, resumes = protocol.CauseInterval, true
	default:
		return
	}
	if b := s.newBatch(Rebalance); b.full() {
		return
	}
	r.discard()
	if r.due, r.last = "", now; v.AnyServed() && s.mayRebalance() {
		s.beginPass(trigger, resumes)
	}
}

// beginPass commits the seed and the time of a rebalance, and then calls the strategy.
func (s *Scheduler) beginPass(trigger protocol.Cause, resumes bool) {
	v := s.view
	s.deciding = true
	body := &protocol.BeginPass{Type: v.Name(), Seed: v.Random(), Cause: trigger}
	v.Propose(&protocol.Entry{Kind: protocol.KindBeginPass, BeginPass: body}, func(res Result) {
		if s.deciding = false; !res.Applied || !s.hasModule() {
			s.rebalance.due = trigger
			return
		}
		c := s.newCall(pluginapi.OpRebalance, Rebalance)
		s.narrow(c)
		s.holdFollowing(c.Input)
		index, seed, now := v.LastPass()
		c.Input.Seed, c.Input.Now = seed, uint64(max(now, 0))
		c.pass, c.trigger, c.resumes = index, trigger, resumes
		s.ask(c)
	})
}

// rebalanced takes a strategy's plan, in its order.
func (s *Scheduler) rebalanced(c *Call, reply *Reply) {
	v, r, plan := s.view, &s.rebalance, &reply.Plan
	s.budget.follow(c.Seq)
	s.budget.reason, s.budget.deferred = metadata.Clip(plan.Reason), nil
	if v.IsProxy() || v.HasReplicas() && len(plan.Moves)+len(plan.Standbys) > 0 { // a proxy's hosts come and go
		s.measureBudget(c)
	}
	b := s.newBatch(Rebalance)
	b.trial = new(s.budget.CopyBudget)
	affordable := 0
	for _, mv := range plan.Moves {
		in := s.intent(Rebalance, mv.Shard, c.memberAt(mv.Target), metadata.Clip(mv.Reason))
		// State needs a target before it can leave.
		in.open = in.Target.IsZero() && v.Shard(mv.Shard).HasState && v.CheckMove(in.move()) != nil
		if s.admit(&b, in).reason != overBudget {
			affordable++
		}
	}
	s.followPlan(c, &standbyPlan{moves: plan.Standbys, ownersMove: affordable > 0, trial: b.trial})

	r.open = append(r.open, b.open...)
	slices.Sort(r.open)
	if n := len(b.admitted); n > 0 {
		v.Note(Note{Kind: NotePassPlanned, Count: n,
			Text: fmt.Sprintf("%s of shards of %s planned: %s", Count(n, "move"), v.Name(), Because(c.trigger))})
	}
	if d := c.decision(protocol.CauseRebalance, reply, plan.Reason); isPaced(&c.Spec) {
		s.enqueue(c, d, b.admitted, uint64(affordable) >= c.Input.MaxMoves)
	} else {
		s.start(d, b.admitted)
	}
	s.warnDeferred()
}

// enqueue takes a paced plan. full says that the strategy has taken all that it was offered, and so may have more.
func (s *Scheduler) enqueue(c *Call, d protocol.Decision, intents []Intent, full bool) {
	r := &s.rebalance
	var free, copying []Intent
	for _, in := range intents {
		if s.needsCopy(&in) {
			copying = append(copying, in)
		} else {
			free = append(free, in)
		}
	}
	r.decision, r.queue, r.resume = d, append(free, copying...), ""
	switch {
	case slices.ContainsFunc(r.queue, func(in Intent) bool { return r.moved.Has(in.Shard) }):
		r.queue = r.queue[:min(len(r.queue), RepeatedMoves)]
	case full && len(r.queue) > 0:
		r.resume = c.trigger
	}
	if !c.resumes {
		r.window.restart()
	}
}

// startQueued starts as many queued moves as the window allows.
func (s *Scheduler) startQueued() {
	r := &s.rebalance
	overtaken := 0 // copies that the next moves need not wait for
	if len(s.copying) > 0 && !s.needsCopy(&r.queue[0]) {
		for i := range r.window.began { // unordered: only counts
			if _, is := s.copying[i]; is {
				overtaken++
			}
		}
	}
	b := batch{capacity: r.window.capacity(len(r.queue), overtaken, s.view.Now())}
	if s.view.Fleet != nil {
		b.capacity = s.workerWindow()
	}
	if b.full() || s.view.Fleet == nil && len(s.moving) >= r.window.size+overtaken+RepeatedMoves { // drains come first
		return
	}
	for !b.full() && len(r.queue) > 0 && (overtaken == 0 || !s.needsCopy(&r.queue[0])) {
		if !s.needsCopy(&r.queue[0]) {
			r.lastFree = s.view.Now()
		}
		s.admit(&b, r.queue[0])
		r.queue = r.queue[1:]
	}
	s.start(r.decision, b.admitted)
}

func (s *Scheduler) rebalanceStarted(shards []uint32) {
	for _, i := range shards {
		s.rebalance.moved.Add(i)
		s.rebalance.window.begin(i, s.view.Now())
	}
}

// reallocate is the source for the moves of a plan that have no target.
func (s *Scheduler) reallocate() {
	r := &s.rebalance
	if s.deciding || len(r.open) == 0 {
		return
	}
	shards := r.open[:min(len(r.open), s.shardsPerCall())]
	if r.open = nil; !s.isPaused(Reallocation) && len(s.hosts.candidates) > 0 && s.hasModule() {
		s.askForOwners(Reallocation, shards)
	}
}
