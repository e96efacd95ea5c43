package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler/spread"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A standby moves when PlanStandbys names another store for its place. The owner keeps the old replica in the set until
// the new one is in sync. It gets its place back if the copy fails or any replica of the shard is absent.
//
// A strategy whose plans have the key "standbys" chooses these moves. Otherwise the scheduler does, in rounds between
// rebalances, once all owners and replicas are settled. A new leader learns from its first plan which it is.

// maxBusyPlans is how many plans the standbys wait for a strategy that never stops moving owners.
const maxBusyPlans = 30

// standbyBalancer is the source for the moves of standbys that a strategy wants, or that even them out.
type standbyBalancer struct {
	env
	failures       *failures
	budget         *budget
	standbys       standbyMover
	hasQueuedMoves func() bool // reports whether a rebalance has owners left to move
	awaitsReturn   func() bool // reports whether a restarting node is expected back

	strategy   uint64 // the number of the last strategy that was asked to rebalance
	byStrategy bool   // it places the standbys

	due       bool             // a round may begin
	next      sharding.Instant // but not before: it visits every shard, so a large type has fewer
	sizes     []uint64         // of the shards at the last rebalance; nil if no node reports them
	busyPlans int              // in a row, that have moved owners
	uneven    bool             // the last round found moves, so the next goes on within the tolerance
}

// standbyPlan is what a strategy's plan means for the standbys.
type standbyPlan struct {
	moves      []pluginapi.StandbyMove // nil if it leaves them to the scheduler
	ownersMove bool
	trial      *decision.CopyBudget // after the moves of owners
}

// strategyMayPlaceStandbys reports whether the strategy places the standbys, or is about to say whether it does.
func (s *standbyBalancer) strategyMayPlaceStandbys() bool {
	if s.colocation.leading != nil {
		return false
	}
	if seq, _ := s.view.Strategy(); s.strategy == seq {
		return s.byStrategy
	}
	return s.view.hasModule() && !s.view.Cluster().Paused()
}

// followPlan follows the end of a rebalance. plan is nil if the strategy has failed.
func (s *standbyBalancer) followPlan(c *Call, plan *standbyPlan) {
	if !s.view.HasReplicas() || s.colocation.leading != nil {
		return
	}
	byStrategy := plan != nil && plan.moves != nil && !c.narrowed()
	if s.strategy != c.Seq || plan != nil && byStrategy != s.byStrategy {
		s.strategy, s.byStrategy = c.Seq, byStrategy
		s.standbys.checkAll()
	}
	s.busyPlans++
	if plan == nil || !plan.ownersMove {
		s.busyPlans = 0
	}
	s.due, s.sizes = !s.byStrategy && (s.busyPlans == 0 || s.busyPlans > maxBusyPlans), c.Input.Load.Bytes
	if byStrategy {
		s.takeMoves(c, plan)
	}
}

// takeMoves admits a strategy's moves of standbys. They start at once, and so are charged at once.
func (s *standbyBalancer) takeMoves(c *Call, plan *standbyPlan) {
	v := s.view
	b := batch{capacity: int(c.Input.MaxMoves) - len(c.Input.Joining), byOwner: map[uint32]int{}, trial: plan.trial}
	for _, j := range c.Input.Joining {
		b.byOwner[v.Owners()[j.Shard]]++
	}
	for _, mv := range plan.moves {
		s.standbys.admitMove(&b, Intent{
			Shard: mv.Shard, Role: Standby, Target: c.members[mv.To], Cause: StrategyStandby,
			replace: v.NodeOf(c.members[mv.From]).Store,
		})
	}
	slices.SortFunc(b.admitted, func(a, b Intent) int { return cmp.Compare(a.Shard, b.Shard) })
	for _, in := range b.admitted {
		s.budget.Take(time.Duration(v.Now()), in.Shard)
	}
	v.noteStandbyMoves(len(b.admitted), "the strategy has chosen them")
}

func (v *View) noteStandbyMoves(n int, why string) {
	if n > 0 {
		v.Note(Note{Kind: NoteStandbysPlanned, Count: n,
			Text: fmt.Sprintf("%s of standbys of %s planned: %s", Count(n, "move"), v.Name(), why)})
	}
}

// run evens out the standbys, if a round is due.
func (s *standbyBalancer) run() {
	v := s.view
	if !s.due || s.standbys.isPlanning() || s.moves.deciding || len(s.moves.moving) > 0 || s.hasQueuedMoves() ||
		v.Now() < s.next || !v.Fits(int(v.NumShards()), CostOfRecord) {
		return
	}
	s.due = false
	if v.isPaused(StandbyBalance) || s.awaitsReturn() || v.StandbysWanted() == 0 {
		return
	}
	s.next = v.Now().Add(50 * ScanInterval(int(v.NumShards())))
	v.Charge(int(v.NumShards()), CostOfRecord)
	nodes, members, stores := s.spreadNodes()
	shards, numbers := s.spreadShards(stores)
	if len(shards) == 0 {
		return
	}
	moves := spread.New(nodes, shards).Moves(s.uneven, Mix(v.Cluster().Index()), func(mv spread.Move) bool {
		i := numbers[mv.Shard] // a move that would be refused must not take the place of another
		return !s.failures.backsOff(Standby, i) && !s.failures.avoidsForStandby(i, stores[mv.To]) &&
			!v.lowersCount(i, stores[mv.From], stores[mv.To])
	})
	b := s.newBatch(StandbyBalance)
	for _, mv := range moves {
		s.standbys.admitMove(&b, Intent{
			Shard: numbers[mv.Shard], Role: Standby, Target: members[mv.To], Cause: StandbyBalance,
			replace: stores[mv.From],
		})
	}
	s.uneven = len(moves) > 0
	v.noteStandbyMoves(len(b.admitted), "they are uneven")
}

// spreadNodes describes the candidates to package spread.
func (s *standbyBalancer) spreadNodes() (
	nodes []spread.Node, members []sharding.Member, stores []sharding.Incarnation,
) {
	index := map[sharding.Member]int{}
	for _, who := range s.hosts.candidates {
		if n := s.view.NodeOf(who); n.Registered {
			index[who], members, stores = len(nodes), append(members, who), append(stores, n.Store)
			nodes = append(nodes, spread.Node{
				Weight: float64(cmp.Or(n.Capacity, 100)), Zone: n.Zone, Room: s.view.DiskSpace(who),
			})
		}
	}
	if g := s.hosts.currentRing(); g != nil {
		for n, who := range members {
			for _, neighbor := range g.neighborsOf(who) {
				if k, is := index[neighbor]; is {
					nodes[n].Neighbors = append(nodes[n].Neighbors, k)
				}
			}
		}
	}
	return nodes, members, stores
}

// spreadShards describes the shards that have a standby and all replicas on some stores, and returns their numbers. It
// returns none while a replica is being copied or absent, or a size is unknown: the balance would be temporary.
func (s *standbyBalancer) spreadShards(stores []sharding.Incarnation) (shards []spread.Shard, numbers []uint32) {
	sizes, n := s.sizes, s.view.NumShards()
	shards, numbers = make([]spread.Shard, 0, n), make([]uint32, 0, n)
	s.view.Layout(stores, func(p metadata.Placement) bool {
		outside := p.Owner == metadata.OtherNode || p.Standbys[0] == metadata.OtherNode ||
			p.Standbys[1] == metadata.OtherNode
		absent := outside && s.view.hasAbsentReplica(p.Shard)
		if !p.Settled || absent || sizes != nil && sizes[p.Shard] == pluginapi.UnknownBytes {
			shards, numbers = nil, nil
			return false
		}
		if outside {
			return true
		}
		shard := spread.Shard{Owner: p.Owner}
		for k, node := range p.Standbys {
			shard.Standbys[k] = max(node, spread.None)
		}
		if sizes != nil {
			shard.Bytes = float64(sizes[p.Shard])
		}
		shards, numbers = append(shards, shard), append(numbers, p.Shard)
		return true
	})
	return shards, numbers
}
