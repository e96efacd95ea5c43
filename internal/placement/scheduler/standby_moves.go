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

type standbyMovement struct {
	moves map[uint32]Intent            // admitted, for the next PlanStandbys
	named map[uint32][]sharding.Member // by the strategy, for shards that have no standbys yet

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
func (s *Scheduler) strategyMayPlaceStandbys() bool {
	if s.colocation.leading != nil {
		return false
	}
	if seq, _ := s.view.Strategy(); s.standbys.strategy == seq {
		return s.standbys.byStrategy
	}
	return s.hasModule() && !s.view.Cluster().Paused()
}

func (m *standbyMovement) name(shard uint32, c *Call, nodes []int) {
	delete(m.named, shard)
	for _, n := range nodes {
		m.named[shard] = append(m.named[shard], c.members[n])
	}
}

// followPlan follows the end of a rebalance. plan is nil if the strategy has failed.
func (s *Scheduler) followPlan(c *Call, plan *standbyPlan) {
	m := &s.standbys
	if !s.view.HasReplicas() || s.colocation.leading != nil {
		return
	}
	byStrategy := plan != nil && plan.moves != nil && !c.narrowed()
	if m.strategy != c.Seq || plan != nil && byStrategy != m.byStrategy {
		m.strategy, m.byStrategy, m.all = c.Seq, byStrategy, true
	}
	if m.busyPlans++; plan == nil || !plan.ownersMove {
		m.busyPlans = 0
	}
	m.due, m.sizes = !m.byStrategy && (m.busyPlans == 0 || m.busyPlans > maxBusyPlans), c.Input.Load.Bytes
	if byStrategy {
		s.takeStandbyMoves(c, plan)
	}
}

// takeStandbyMoves is the source for a strategy's moves of standbys. They start at once, and so are charged at once.
func (s *Scheduler) takeStandbyMoves(c *Call, plan *standbyPlan) {
	v := s.view
	b := batch{capacity: int(c.Input.MaxMoves) - len(c.Input.Joining), byOwner: map[uint32]int{}, trial: plan.trial}
	for _, j := range c.Input.Joining {
		b.byOwner[v.Owners()[j.Shard]]++
	}
	for _, mv := range plan.moves {
		s.moveStandby(&b, Intent{
			Shard: mv.Shard, Role: Standby, Target: c.members[mv.To], Cause: StrategyStandby,
			replace: v.NodeOf(c.members[mv.From]).Store,
		})
	}
	slices.SortFunc(b.admitted, func(a, b Intent) int { return cmp.Compare(a.Shard, b.Shard) })
	for _, in := range b.admitted {
		s.budget.Take(time.Duration(v.Now()), in.Shard)
	}
	s.noteStandbyMoves(len(b.admitted), "the strategy has chosen them")
}

func (s *Scheduler) moveStandby(b *batch, in Intent) {
	if !s.admit(b, in).refused() {
		s.standbys.moves[in.Shard] = in
		s.standbys.changed.Add(in.Shard)
	}
}

func (s *Scheduler) noteStandbyMoves(n int, why string) {
	if n > 0 {
		s.view.Note(Note{Kind: NoteStandbysPlanned, Count: n,
			Text: fmt.Sprintf("%s of standbys of %s planned: %s", Count(n, "move"), s.view.Name(), why)})
	}
}

// applyChoices puts an admitted move into a shard's plan, or else its first standbys: those that its strategy has
// named, or those of the shard from which it is split.
func (p *placer) applyChoices(plan *standbyPlaces) {
	v, c := p.view, &p.copies
	if in, is := p.standbys.moves[p.shard]; is && !p.check(policies[in.Cause].guards, &in).refused() {
		if k := slices.Index(plan[:], in.replace); k >= 0 {
			plan[k] = v.NodeOf(in.Target).Store
		}
	}
	named := slices.DeleteFunc(p.standbys.named[p.shard], func(who sharding.Member) bool {
		return !p.IsCandidate(who) || !v.NodeOf(who).Eligible() || who == p.owner.Member
	})
	delete(p.standbys.named, p.shard)
	if parent, splitting := v.Parent(p.shard); splitting && v.Shard(parent).Copies != nil {
		named = nil // it gets half of its parent's data, which must not go to further nodes
		for _, store := range v.Shard(parent).Copies.Standbys() {
			if n := v.NodeWith(store); n.Eligible() && store != p.owner.Store {
				named = append(named, n.Member)
			}
		}
	}
	if plan[0].IsZero() && len(c.Set) == 1 && len(c.Former) == 0 {
		for k, who := range named[:min(len(named), len(plan))] {
			plan[k] = v.NodeOf(who).Store
		}
	}
}

// balanceStandbys is the source that evens out the standbys.
func (s *Scheduler) balanceStandbys() {
	v, m := s.view, &s.standbys
	if !m.due || m.planning || s.deciding || len(s.moving) > 0 || len(s.rebalance.queue) > 0 || v.Now() < m.next ||
		!v.Fits(int(v.NumShards()), CostOfRecord) {
		return
	}
	if m.due = false; s.isPaused(StandbyBalance) || s.awaitsReturn() || v.StandbysWanted() == 0 {
		return
	}
	m.next = v.Now().Add(50 * ScanInterval(int(v.NumShards())))
	v.Charge(int(v.NumShards()), CostOfRecord)
	nodes, members, stores := s.spreadNodes()
	shards, numbers := s.spreadShards(stores)
	if len(shards) == 0 {
		return
	}
	moves := spread.New(nodes, shards).Moves(m.uneven, Mix(v.Cluster().Index()), func(mv spread.Move) bool {
		i := numbers[mv.Shard] // a move that would be refused must not take the place of another
		return !s.backsOff(Standby, i) && !s.avoidsForStandby(i, stores[mv.To]) &&
			!s.lowersCount(i, stores[mv.From], stores[mv.To])
	})
	b := s.newBatch(StandbyBalance)
	for _, mv := range moves {
		s.moveStandby(&b, Intent{
			Shard: numbers[mv.Shard], Role: Standby, Target: members[mv.To], Cause: StandbyBalance,
			replace: stores[mv.From],
		})
	}
	m.uneven = len(moves) > 0
	s.noteStandbyMoves(len(b.admitted), "they are uneven")
}

// spreadNodes describes the candidates to package spread.
func (s *Scheduler) spreadNodes() (nodes []spread.Node, members []sharding.Member, stores []sharding.Incarnation) {
	index := map[sharding.Member]int{}
	for _, who := range s.hosts.candidates {
		if n := s.view.NodeOf(who); n.Registered {
			index[who], members, stores = len(nodes), append(members, who), append(stores, n.Store)
			nodes = append(nodes, spread.Node{
				Weight: float64(cmp.Or(n.Capacity, 100)), Zone: n.Zone, Room: s.view.DiskSpace(who),
			})
		}
	}
	if g := s.ring(); g != nil {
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
func (s *Scheduler) spreadShards(stores []sharding.Incarnation) (shards []spread.Shard, numbers []uint32) {
	sizes, n := s.standbys.sizes, s.view.NumShards()
	shards, numbers = make([]spread.Shard, 0, n), make([]uint32, 0, n)
	s.view.Layout(stores, func(p metadata.Placement) bool {
		outside := p.Owner == metadata.OtherNode || p.Standbys[0] == metadata.OtherNode ||
			p.Standbys[1] == metadata.OtherNode
		absent := outside && s.hasAbsentReplica(p.Shard)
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

func (s *Scheduler) hasAbsentReplica(i uint32) bool {
	c := s.view.Shard(i).Copies
	return c != nil && slices.ContainsFunc(c.Set, s.isAbsent)
}
