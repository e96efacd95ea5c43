package scheduler

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Config has the leader's settings: see coordinator.Config.
type Config struct {
	Self              sharding.Member
	RebalanceInterval time.Duration
	MoveCooldown      time.Duration
	Settle            time.Duration
	ReplaceAfter      time.Duration
	CopyBudget        int
	CopyRate          int64
	Off               health.Mutations
	OffRules          Mutations
}

// Mutations names the checks that a mutation test can take out.
type Mutations struct {
	Require    bool // treat a forbidden node as eligible
	StopCopies bool // let the copies in progress to a node go on when it becomes forbidden
	Successor  bool // let a forbidden replica inherit beside a permitted one
	Split      bool // split shards on a forbidden node
	Replace    bool // give up a forbidden standby that has no replacement
	Keep       bool // move shards off a forbidden node that no operator has confirmed
	Prefer     bool // ignore prefer at a failover
	IdleMoves  bool // let no move wait, and no drained shard return; models have no requests, so they set it too
}

func (c *Config) replaceAfter() time.Duration { return cmp.Or(c.ReplaceAfter, 2*time.Minute) }

// Group is what the schedulers of all types share during one term.
type Group struct {
	Config

	allocation *Call                   // the last small allocation, until it is answered: see mayAllocate
	incoming   map[sharding.NodeID]int // shards that proposed entries bring to a node, less those that they take
	backoffs   backoffs                // of nodes
}

// Reset starts a term.
func (g *Group) Reset() { *g = Group{Config: g.Config, incoming: map[sharding.NodeID]int{}} }

// Incoming returns by how many shards the entries on their way into the log will change a node's count.
func (g *Group) Incoming(node sharding.NodeID) int { return g.incoming[node] }

// expect counts shards that are on their way to a node. Other types do not care about those of workers.
func (s *Scheduler) expect(who sharding.Member, shards int) {
	if !who.IsZero() && s.view.Fleet == nil {
		s.group.incoming[who.Node] += shards
	}
}

// Scheduler places the shards of one type during one term.
type Scheduler struct {
	view  *View
	group *Group

	// deciding is set while a strategy call or an entry about owners is in progress. call is that strategy call.
	deciding bool
	call     *Call
	strategy uint64 // the number of the active strategy at the last Drive

	moving   map[uint32]uint32      // shards being copied, in handoff or fenced, and their owners' slots
	leaving  map[uint32]int         // how many of them each slot has
	copying  map[uint32]copyingMove // those that are being copied
	lastMove sharding.Instant       // began or ended

	backoffs backoffs
	budget   budget
	refusals map[uint32]lastRefusal

	failedTargets failedTargets // of drains and evacuations

	hosts      hosts
	allocation allocation
	evacuation evacuation
	scan       scan
	colocation colocation
	returns    returns
	drained    drained
	waits      waits
	preference preference
	rebalance  rebalance
	standbys   standbys
	starts     starts
}

// New returns the scheduler of a type.
func New(group *Group, view *View) *Scheduler {
	return &Scheduler{
		view: view, group: group, copying: map[uint32]copyingMove{}, failedTargets: failedTargets{},
		moving: map[uint32]uint32{}, leaving: map[uint32]int{}, refusals: map[uint32]lastRefusal{},
		allocation: allocation{pending: map[uint32]pendingAllocation{}},
		scan:       scan{dirty: true},
		colocation: colocation{joining: map[uint32]struct{}{}, waiting: map[uint32]sharding.Instant{}},
		returns:    returns{shards: map[uint32]sharding.Incarnation{}},
		drained:    drained{shards: map[uint32]drainedShard{}},
		waits:      waits{shards: map[uint32]*wait{}},
		rebalance:  rebalance{last: view.Now()},
		standbys:   newStandbys(),
	}
}

// Drive runs the sources that are due, in the order of their priority.
func (s *Scheduler) Drive() {
	if seq, _ := s.view.Strategy(); seq != s.strategy {
		if s.strategy != 0 {
			s.rebalance.due, s.rebalance.moved = protocol.CauseStrategy, nil
		}
		s.strategy, s.allocation.warnDeclinedAt = seq, 0
	}
	s.trackLeading()
	for c := range policies {
		if find := policies[c].find; find != nil {
			find(s)
		}
		if Cause(c) == Drain { // after the moves that override waits, and before a rebalance can occupy the scheduler
			s.reviewWaits()
		}
	}
}

// Idle reports whether no shard is moving or waiting for an owner, and no decision is in progress.
func (s *Scheduler) Idle() bool {
	return !s.deciding && len(s.moving) == 0 && len(s.allocation.pending) == 0 && len(s.waits.shards) == 0
}

// Copying returns the shards whose state is being copied for a move, in ascending order.
func (s *Scheduler) Copying() []uint32 { return slices.Sorted(maps.Keys(s.copying)) }

// ShardChanged follows an entry that has changed a shard, or the start of a term.
func (s *Scheduler) ShardChanged(i uint32) {
	shard := s.view.Shard(i)
	delete(s.allocation.pending, i)
	s.scan.dirty, s.preference.settled = true, false
	delete(s.colocation.waiting, i)
	if s.tellFollowers(i); s.colocation.leading != nil {
		s.colocation.changed.Add(i)
		s.colocation.progress = true
	}
	s.followMove(i, shard)
	s.followDrained(i)
	if shard.State != protocol.Homed {
		s.dropWait(i)
	}
	s.failedTargets.follow(i, shard.Owner)
	if s.view.HasReplicas() {
		s.standbys.changed.Add(i)
		s.standbys.failed.follow(i, shard.Owner)
		s.returns.follow(i, shard.Copies)
		s.followCopy(i, shard)
	}
	if shard.State == protocol.Fenced || !s.view.Busy(i) { // otherwise the move ends with ShardStarted
		s.rebalance.window.end(i, s.view.Now())
	}
}

// followMove notes when a shard begins and ceases to leave its owner.
func (s *Scheduler) followMove(i uint32, shard metadata.Shard) {
	is := shard.Copying() || shard.State == protocol.Moving || shard.State == protocol.Fenced
	if from, was := s.moving[i]; was {
		delete(s.moving, i)
		if s.leaving[from]--; !is {
			s.lastMove = s.view.Now()
		}
	}
	if is {
		s.moving[i] = shard.Owner
		s.leaving[shard.Owner]++
	}
}

// copyingMove is a move whose state is being copied.
type copyingMove struct {
	began  sharding.Instant
	target sharding.Member
}

// followCopy notes when the copy for a move begins and ends.
func (s *Scheduler) followCopy(i uint32, shard metadata.Shard) {
	move, was := s.copying[i]
	switch is, now := shard.Copying(), s.view.Now(); {
	case is && !was:
		s.copying[i] = copyingMove{now, s.view.Node(shard.Target).Member}
		s.backoffs.cancel(shardKey(ownerMoves, i))
	case was && !is:
		delete(s.copying, i)
		s.lastMove = now
		reason, aborted := s.view.Aborted(i)
		s.copyEnded(i, now.Sub(move.began), aborted)
		if aborted {
			s.moveAborted(i, move.target, now.Sub(move.began))
			s.view.Note(Note{
				Kind: NoteMoveAborted, Warning: true, Shard: i, Node: s.ownerOf(i).Member.Node, Text: reason,
			})
		}
	}
}

// ShardStarted follows a new owner's confirmation.
func (s *Scheduler) ShardStarted(i uint32) { s.rebalance.window.end(i, s.view.Now()) }

// MembersChanged follows a change of a registration, a drain, a health condition or a rule.
func (s *Scheduler) MembersChanged() {
	s.Rescan()
	s.followShutdowns()
	s.standbys.all, s.evacuation.next = true, 0
}

// Rescan follows a change that may let a pinned or draining shard move.
func (s *Scheduler) Rescan() {
	s.scan.dirty, s.preference.settled, s.colocation.all = true, false, true
}

// ReviewStandbys has the standbys of all shards checked.
func (s *Scheduler) ReviewStandbys() { s.standbys.all = true }

// RequestRebalance has the strategy asked without waiting for the interval.
func (s *Scheduler) RequestRebalance(cause protocol.Cause) { s.rebalance.due = cause }

// Grown follows a doubling of the number of shards.
func (s *Scheduler) Grown() { s.rebalance.moved, s.standbys.sizes = nil, nil }

// hasModule reports whether there is a strategy to ask.
func (s *Scheduler) hasModule() bool {
	seq, spec := s.view.Strategy()
	return seq != 0 && spec.Digest != [32]byte{}
}

// decision returns that of an entry which the strategy had no part in.
func (s *Scheduler) decision(c Cause, reason string) protocol.Decision {
	d := protocol.Decision{Cause: policies[c].logged[0], Reason: metadata.Clip(reason)}
	if d.Cause != protocol.CauseOperator { // which does not become stale when the strategy changes
		d.Seq, _ = s.view.Strategy()
	}
	return d
}

// start proposes admitted moves of owners, or lets them wait. They all have the same cause in the log.
func (s *Scheduler) start(d protocol.Decision, intents []Intent) {
	if intents = s.chargeCopies(intents); len(intents) == 0 {
		return
	}
	if s.waitsForIdle(intents[0].Cause) {
		s.beginWaits(d, intents)
	} else {
		s.propose(d, intents)
	}
}

func (s *Scheduler) propose(d protocol.Decision, intents []Intent) {
	moves := make([]protocol.Move, len(intents))
	for k := range intents {
		moves[k] = intents[k].move()
		if !moves[k].Target.IsZero() {
			s.chargeStart()
		}
	}
	expect := func(sign int) {
		for _, mv := range moves {
			if !mv.Target.IsZero() {
				s.expect(mv.Target, sign)
				s.expect(mv.From, -sign)
			}
		}
	}
	expect(1)
	s.deciding = true
	body := &protocol.PlanMoves{Type: s.view.Name(), Decision: d, Moves: moves}
	s.view.Propose(&protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: body}, func(res Result) {
		expect(-1)
		s.deciding, s.lastMove = false, s.view.Now()
		if d.Cause == protocol.CauseRebalance {
			s.rebalanceStarted(res.Moved)
		}
		if !res.Applied {
			s.rebalance.discard()
			s.scan.dirty, s.scan.retryAt = false, s.nextInterval()
		}
	})
}

func (s *Scheduler) nextInterval() sharding.Instant {
	return s.view.Now().Add(s.group.RebalanceInterval)
}
