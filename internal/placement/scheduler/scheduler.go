package scheduler

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Scheduler places the shards of one type during one term. It runs the sources, passes events on to them (events.go),
// and is their pipeline.
type Scheduler struct {
	view  *View
	group *Group

	call      *Call          // the strategy call in progress, or nil
	deferred  []deferredCall // see askForOwners
	groupTurn int            // see allocationCall
	strategy  uint64         // the number of the active strategy at the last Drive
	followers []*Scheduler   // of the types whose colocation.leading is this one

	// The services, which sources share.
	hosts      *hosts
	moves      *moveTracker
	colocation *colocation
	failures   *failures
	budget     *budget
	starts     *startLimiter
	refusals   *refusalLog
	waits      *waitList
	quarantine *quarantine

	// sources has each of the sources below once, under the first cause that it finds.
	sources         [NumCauses]source
	standbyBalancer standbyBalancer
	standbyRepairer standbyRepairer
	allocator       allocator
	evacuator       evacuator
	drainer         drainer
	displacer       displacer
	colocator       colocator
	reallocator     reallocator
	returner        returner
	drainReturner   drainReturner
	preferrer       preferrer
	rebalancer      rebalancer
}

// New returns the scheduler of a type.
func New(group *Group, view *View) *Scheduler {
	view.config = &group.Config
	s := &Scheduler{view: view, group: group}
	s.initServices()
	s.initSources()
	return s
}

func (s *Scheduler) initServices() {
	v := s.view
	s.hosts = &hosts{view: v}
	v.constraints = constraint.NewSet(v.Type, leaderFacts{v, s.hosts})
	v.constraints.IgnoresLimits = v.config.OffRules.HardLimit
	s.moves = &moveTracker{
		view: v, group: s.group,
		moving: map[uint32]uint32{}, leaving: map[uint32]int{}, copying: map[uint32]copyingMove{},
	}
	s.refusals = &refusalLog{view: v, last: map[uint32]lastRefusal{}}
	s.colocation = &colocation{view: v, hosts: s.hosts, refusals: s.refusals, waiting: map[uint32]sharding.Instant{}}
	s.failures = &failures{view: v, group: s.group, hosts: s.hosts, targets: failedTargets{}}
	s.budget = &budget{view: v, colocation: s.colocation}
	s.starts = &startLimiter{view: v}
	s.quarantine = &quarantine{view: v, hosts: s.hosts}
	s.waits = &waitList{
		view: v, moves: s.moves, budget: s.budget, window: &s.rebalancer.window, waitPipeline: s,
		shards: map[uint32]*wait{},
	}
}

// initSources gives each source all that it may use.
func (s *Scheduler) initSources() {
	e := env{view: s.view, hosts: s.hosts, moves: s.moves, colocation: s.colocation, pipeline: s}
	s.standbyBalancer = standbyBalancer{
		env: e, failures: s.failures, budget: s.budget, standbys: &s.standbyRepairer,
		hasQueuedMoves: s.rebalancer.hasQueuedMoves, awaitsReturn: s.returner.awaitsReturn,
	}
	s.standbyRepairer = standbyRepairer{
		env: e, failures: s.failures, strategyMayPlaceStandbys: s.standbyBalancer.strategyMayPlaceStandbys,
		vacant: map[uint32]sharding.Instant{}, failed: failedTargets{},
		admitted: map[uint32]Intent{}, named: map[uint32][]sharding.Member{},
	}
	s.allocator = allocator{
		env: e, starts: s.starts, refusals: s.refusals, nameStandbys: s.standbyRepairer.name,
		preallocators: []preallocator{s.quarantine, &s.drainReturner, s.colocation},
		pending:       map[uint32]pendingAllocation{}, needsRoom: s.displacer.add,
	}
	s.displacer = displacer{env: e, pending: s.allocator.isPending, waiting: map[uint32]struct{}{}}
	s.evacuator = evacuator{env: e}
	s.drainer = drainer{
		env: e, failures: s.failures, starts: s.starts, refusals: s.refusals, canFollow: s.colocator.canFollow,
		dirty: true,
	}
	s.colocator = colocator{
		env: e, failures: s.failures, budget: s.budget, standbys: &s.standbyRepairer, wholeCall: s.WholeCall,
		joining: map[uint32]struct{}{},
	}
	s.reallocator = reallocator{env: e}
	s.returner = returner{env: e, shards: map[uint32]sharding.Incarnation{}}
	s.drainReturner = drainReturner{env: e, starts: s.starts, shards: map[uint32]drainedShard{}}
	s.preferrer = preferrer{env: e}
	s.rebalancer = rebalancer{
		env: e, caller: s, budget: s.budget, starts: s.starts, allocatesInBulk: s.allocator.allocatesInBulk,
		planStandbys: s.standbyBalancer.followPlan, reallocate: s.reallocator.add, last: s.view.Now(),
	}
	s.sources = [NumCauses]source{
		StandbyBalance:   &s.standbyBalancer, // and StrategyStandby
		StandbyRepair:    &s.standbyRepairer,
		Allocation:       &s.allocator,
		Evacuation:       &s.evacuator, // and SlowEvacuation
		Pin:              &s.drainer,   // and Shutdown and Drain
		Displacement:     &s.displacer,
		Colocation:       &s.colocator,
		Reallocation:     &s.reallocator,
		Return:           &s.returner,
		DrainReturn:      &s.drainReturner,
		PreferredStandby: &s.preferrer, // and PreferredNode
		Rebalance:        &s.rebalancer,
	}
}

// Drive runs the sources that are due, in the order of their priority.
func (s *Scheduler) Drive() {
	if seq, _ := s.view.Strategy(); seq != s.strategy {
		if s.strategy != 0 {
			s.rebalancer.due, s.rebalancer.moved = protocol.CauseStrategy, nil
			s.Rescan() // its terms may permit what the last ones refused
			s.allocator.retryNow()
		}
		s.strategy, s.allocator.warnDeclinedAt = seq, 0
	}
	s.trackLeading()
	if !s.moves.deciding { // otherwise a worker that seems empty may be about to get shards
		changed := s.quarantine.chooseSpare()
		if changed {
			s.UpdateCandidates(s.view.Living())
		}
	}
	for c, source := range &s.sources {
		if source != nil {
			source.run()
		}
		if Cause(c) == Allocation {
			s.askDeferred()
		}
		if Cause(c) == Drain { // after the moves that override waits, and before a rebalance can occupy the scheduler
			s.waits.run()
		}
	}
}

// Idle reports whether no shard is moving or waiting for an owner, and no decision is in progress.
func (s *Scheduler) Idle() bool {
	return !s.moves.deciding && len(s.moves.moving)+len(s.allocator.pending)+len(s.waits.shards)+len(s.deferred) == 0
}

// Copying returns the shards whose state is being copied for a move, in ascending order.
func (s *Scheduler) Copying() []uint32 { return slices.Sorted(maps.Keys(s.moves.copying)) }

// Candidates returns the nodes that may get shards. The caller must not change the list.
func (s *Scheduler) Candidates() []sharding.Member { return s.hosts.candidates }

// Unallocated returns how many shards have been asked for, and have no owner yet.
func (s *Scheduler) Unallocated() int { return len(s.allocator.pending) }

// UncheckedStandbys returns how many shards are waiting for a check of their standbys.
func (s *Scheduler) UncheckedStandbys() int { return s.standbyRepairer.unchecked() }

// LeadingShard returns the shard of the leading type that a shard follows. It reports false if the type follows none.
func (s *Scheduler) LeadingShard(i uint32) (uint32, bool) {
	if l := s.view.Leading(); l != nil {
		return l.view.leadingShard(i), true
	}
	return 0, false
}

// WouldReturn reports whether a move of a shard to a node would be undone, because the shard follows another.
func (s *Scheduler) WouldReturn(i uint32, target sharding.Member) bool {
	lead, slot := s.view.leadOf(i), s.view.NodeOf(target).Slot
	return s.colocation.isLed(i) && slot != lead.Owner && slot != lead.Target
}

// SetWindow lets a test skip the quick moves that would grow the window.
func (s *Scheduler) SetWindow(size int) { s.rebalancer.window.size = size }
