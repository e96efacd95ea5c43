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
// shards that it has moved before. For a worker type, any plan of over RepeatedMoves counts as that, because a strategy
// may have stopped to save fuel. Those shards keep their load while they move, so there is nothing to wait for.
//
// Copies of large shards can fill the window for hours, while a node becomes overloaded. So a plan that waits for
// copies is replaced after StalePlan, and moves that copy nothing go first and do not wait for them. Their time
// does not count. Otherwise, with slow handoffs, each plan would end before its copies, and the next would undo it.

const (
	// RepeatedMoves limits a plan that moves a shard which the strategy has moved already.
	RepeatedMoves = 100
	// StalePlan is how long a plan may wait for copies before the strategy is asked again.
	StalePlan = 10 * time.Second

	// settledInterval replaces the rebalance interval while another call would get the same answer.
	settledInterval = 30 * time.Second

	defaultCooldown = 2 * time.Second
)

// rebalancer is the source for the strategy's own moves.
type rebalancer struct {
	env
	caller
	budget          *budget
	starts          *startLimiter
	allocatesInBulk func() bool               // no rebalance begins meanwhile
	planStandbys    func(*Call, *standbyPlan) // takes what a plan means for the standbys
	reallocate      func(shards []uint32)     // takes the moves of a plan that have no target

	due    protocol.Cause    // why the strategy is to be asked at once; "": it is not
	resume protocol.Cause    // of the last plan, if the strategy has more to do; "": it has not
	last   sharding.Instant  // of the last call
	moved  metadata.ShardSet // by the strategy, since it or the candidates last changed

	// settled says that the last plan was empty, and that nothing on which it depended has changed since.
	settled bool

	turns classTurns
	class int // of the last call

	decision protocol.Decision // of the queue
	queue    []Intent          // the rest of a paced plan; each move passes admit again when it starts
	lastFree sharding.Instant  // when a queued move that copies nothing last started
	window   window
}

// caller calls the strategy. Scheduler implements it, and gives the plan to rebalancer.takePlan.
type caller interface {
	passCall(class int) *Call
	ask(*Call)
	widerNodes(Cause, uint32) []sharding.Member
}

func (r *rebalancer) hasQueuedMoves() bool { return len(r.queue) > 0 }

// discard forgets the rest of a plan.
func (r *rebalancer) discard() { r.queue, r.resume = nil, "" }

// isPaced reports whether the window limits the moves of a strategy, and not a number.
func isPaced(spec *protocol.StrategySpec) bool { return spec.MovesPass == 0 }

// run starts queued moves, or begins a rebalance if one is due.
func (r *rebalancer) run() {
	v := r.view
	// During a reshard, the strategy would even out counts that are about to change.
	if len(r.hosts.candidates) == 0 || v.isPaused(Rebalance) || !v.hasModule() || v.Resharding() {
		r.discard()
		return
	}
	if r.moves.deciding || v.Overdue() || r.allocatesInBulk() || v.Fleet != nil && v.Fleet.Congested(v.Now()) {
		return
	}
	now, stale := v.Now(), false
	if r.due == "" && len(r.queue) > 0 {
		r.startQueued()
		stale = len(r.moves.copying) > 0 && now >= max(r.last, r.lastFree).Add(StalePlan)
		if r.moves.deciding || !stale {
			return
		}
	}
	trigger, resumes, cooled := r.due, false, now >= r.moves.lastMove.Add(v.config.MoveCooldown)
	switch {
	case trigger != "":
	case r.resume != "" && cooled:
		trigger, resumes = r.resume, true
	case len(r.turns.due) > 0:
		trigger = r.turns.trigger
	case now < r.last.Add(v.config.RebalanceInterval), r.settled && now < r.last.Add(settledInterval):
		return
	case now >= r.moves.lastMove.Add(cmp.Or(max(v.config.MoveCooldown, 0), defaultCooldown)):
		trigger = protocol.CauseInterval
	case stale && cooled: // copies that keep ending would never let the default cooldown pass
		trigger, resumes = protocol.CauseInterval, true
	default:
		return
	}
	if b := r.newBatch(Rebalance); b.full() {
		return
	}
	if r.due != "" {
		r.turns.addAll(r.hosts, r.due)
	}
	if !resumes {
		r.class = r.turns.next(r.hosts)
	}
	r.discard()
	r.due, r.last = "", now
	if v.AnyServed() && r.colocation.mayRebalance() {
		r.beginPass(trigger, resumes)
	}
}

// beginPass commits the seed and the time of a rebalance, and then calls the strategy.
func (r *rebalancer) beginPass(trigger protocol.Cause, resumes bool) {
	v := r.view
	body := &protocol.BeginPass{Type: v.Name(), Seed: v.Random(), Cause: trigger}
	r.moves.submit(&protocol.Entry{Kind: protocol.KindBeginPass, BeginPass: body}, func(res Result) {
		if !res.Applied || !v.hasModule() {
			r.due = trigger
			return
		}
		c := r.passCall(r.class)
		c.trigger, c.resumes = trigger, resumes
		r.ask(c)
	})
}

// takePlan takes a strategy's plan, in its order.
func (r *rebalancer) takePlan(c *Call, reply *Reply) {
	v, plan := r.view, &reply.Plan
	r.turns.moved[r.class] = len(plan.Moves) > 0
	r.settled = len(plan.Moves)+len(c.Input.Busy) == 0 && v.ChangedAt() <= c.pass && r.onlyCounts(c)
	r.budget.follow(c.Seq)
	r.budget.reason, r.budget.deferred = metadata.Clip(plan.Reason), nil
	if v.IsProxy() || v.HasReplicas() && len(plan.Moves)+len(plan.Standbys) > 0 { // a proxy's hosts come and go
		r.budget.measure(c)
	}
	b := r.newBatch(Rebalance)
	b.trial = new(r.budget.CopyBudget)
	affordable := 0
	intent := func(mv pluginapi.Move) Intent {
		return v.intent(Rebalance, mv.Shard, c.memberAt(mv.Target), v.reasonToLeave(mv.Shard, mv.Reason))
	}
	for k := 0; k < len(plan.Moves); k++ {
		mv, in := plan.Moves[k], intent(plan.Moves[k])
		if exchangeAt(c, plan, k) {
			k, affordable = k+1, affordable+2
			if other := intent(plan.Moves[k]); v.mayStop(&in) || v.mayStop(&other) {
				r.admitExchange(&b, in, other)
			}
			continue
		}
		// State needs a target before it can leave, and so does a shard that is to be prepared.
		if in.Target.IsZero() {
			keepsState := v.Shard(mv.Shard).HasState && v.CheckMove(in.move()) != nil
			in.open = keepsState || !v.mayStop(&in)
		}
		refused := r.admit(&b, in)
		if refused.reason != overBudget {
			affordable++
		}
	}
	r.admitMisplaced(&b, c, plan)
	r.planStandbys(c, &standbyPlan{moves: plan.Standbys, ownersMove: affordable > 0, trial: b.trial})

	r.reallocate(b.open)
	if n := len(b.admitted); n > 0 {
		v.Note(Note{Kind: NotePassPlanned, Count: n,
			Text: fmt.Sprintf("%s of shards of %s planned: %s", Count(n, "move"), v.Name(), Because(c.trigger))})
	}
	if d := c.decision(protocol.CauseRebalance, reply, plan.Reason); isPaced(&c.Spec) {
		r.enqueue(c, d, b.admitted, uint64(affordable) >= c.Input.MaxMoves)
	} else {
		r.start(d, b.admitted)
	}
	r.budget.warnDeferred()
}

// mayStop reports whether a plan may stop a shard before it has a successor. If its worker prepares shards, only a
// constraint is reason enough.
func (v *View) mayStop(in *Intent) bool {
	owner := v.Owner(in.Shard)
	return !v.Prepares(owner) || v.leavesForbidden(in) || v.constraints.IsOverLimit(owner)
}

// onlyCounts reports whether a call has shown all of a worker type to a strategy that looks only at owners and
// candidates.
func (r *rebalancer) onlyCounts(c *Call) bool {
	return r.view.Fleet != nil && len(r.view.Classes()) <= 1 && len(c.Input.Candidates) == len(r.hosts.candidates) &&
		slices.Contains([]string{"builtin:leastshard", "builtin:hash", "builtin:rendezvous"}, c.Spec.Source)
}

// enqueue takes a paced plan. full says that the strategy has taken all that it was offered, and so may have more.
func (r *rebalancer) enqueue(c *Call, d protocol.Decision, intents []Intent, full bool) {
	var free, copying []Intent
	for _, in := range intents {
		if r.view.needsCopy(&in) {
			copying = append(copying, in)
		} else {
			free = append(free, in)
		}
	}
	r.decision, r.queue, r.resume = d, append(free, copying...), ""
	switch {
	case slices.ContainsFunc(r.queue, func(in Intent) bool { return r.moved.Has(in.Shard) }):
		r.queue = r.queue[:min(len(r.queue), RepeatedMoves)]
	case full && len(r.queue) > 0, r.view.Fleet != nil && len(r.queue) > RepeatedMoves:
		r.resume = c.trigger
	}
	if !c.resumes {
		r.window.restart()
	}
}

// startQueued starts as many queued moves as the window allows.
func (r *rebalancer) startQueued() {
	overtaken := 0 // copies that the next moves need not wait for
	if len(r.moves.copying) > 0 && !r.view.needsCopy(&r.queue[0]) {
		for i := range r.window.began { // unordered: only counts
			if _, is := r.moves.copying[i]; is {
				overtaken++
			}
		}
	}
	b := batch{capacity: r.window.capacity(len(r.queue), overtaken, r.view.Now())}
	fixed := r.view.kind().fixedWindow
	if fixed {
		b.capacity = r.starts.window()
	}
	if b.full() || !fixed && len(r.moves.moving) >= r.window.size+overtaken+RepeatedMoves { // drains come first
		return
	}
	for !b.full() && len(r.queue) > 0 && (overtaken == 0 || !r.view.needsCopy(&r.queue[0])) {
		if !r.view.needsCopy(&r.queue[0]) {
			r.lastFree = r.view.Now()
		}
		switch {
		case !r.queue[0].withNext:
			r.admit(&b, r.queue[0])
		case len(r.queue) > 1: // or the plan has been cut between the two
			r.admitExchange(&b, r.queue[0], r.queue[1])
			r.queue = r.queue[1:]
		}
		r.queue = r.queue[1:]
	}
	r.start(r.decision, b.admitted)
}

// started follows the entry that has begun moves of a plan.
func (r *rebalancer) started(shards []uint32) {
	for _, i := range shards {
		r.moved.Add(i)
		r.window.begin(i, r.view.Now())
	}
}
