package runner

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// After some rebalances, the leader asks the strategy for its goal with the same input. The result is only shown to
// operators. It never reaches the coordinator, so a failure can neither affect placement nor revert the strategy.

// goalInterval is the time between two goal calls for a type whose nodes and owners do not change.
const goalInterval = 10 * time.Second

// goals is what the leader knows of the goal of one active strategy. Strategist.mu guards it.
type goals struct {
	term, seq uint64 // of the leader and the strategy
	byClass   map[string]*goalState
}

type goalState struct {
	calling bool
	asked   time.Time
	layout  uint64        // layoutOf the last call's input
	report  *judge.Report // nil if the strategy states no goal; never changed, only replaced
}

// layoutOf returns a checksum of the candidates and the owners.
func layoutOf(in *pluginapi.Snapshot) (sum uint64) {
	const prime = 1099511628211
	for _, c := range in.Candidates {
		sum = sum*prime + uint64(c) + 1
	}
	for _, owner := range in.Owners {
		sum = sum*prime + uint64(owner)
	}
	return sum
}

// goalStateOf returns the state for a call; s.mu is held. As with a memo, a call that outlasts a swap or an election
// writes to one that nobody reads.
func (s *Strategist) goalStateOf(a *coordinator.AskStrategy) *goalState {
	g := s.goals[a.Type]
	if g == nil || g.term != a.Term || g.seq != a.Seq {
		g = &goals{a.Term, a.Seq, map[string]*goalState{}}
		s.goals[a.Type] = g
	}
	state := cmp.Or(g.byClass[a.Class], &goalState{})
	maps.DeleteFunc(g.byClass, func(class string, _ *goalState) bool { return !slices.Contains(a.Classes, class) })
	g.byClass[a.Class] = state
	return state
}

// updateGoal follows a rebalance that has worked. A call that has failed is repeated only after the interval.
func (s *Strategist) updateGoal(g *goalState, a *coordinator.AskStrategy) {
	layout := layoutOf(a.Input)
	s.mu.Lock()
	worked := g.report != nil && g.report.Error == ""
	due := time.Since(g.asked) >= goalInterval || worked && layout != g.layout
	if g.calling || !due {
		s.mu.Unlock()
		return
	}
	g.calling, g.asked, g.layout = true, time.Now(), layout
	l := s.start(a.Spec)
	s.mu.Unlock()

	report := s.assess(l, a)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(l)
	if report != nil && report.Error != "" && g.report != nil { // a slow call should not change which nodes are hot
		report.Measure, report.Shares, report.Uneven = g.report.Measure, g.report.Shares, g.report.Uneven
	}
	g.calling, g.report = false, report
}

// assess uses the native form of a built-in strategy, because the modules of earlier releases state no goal.
func (s *Strategist) assess(l *loading, a *coordinator.AskStrategy) *judge.Report {
	strategy, err := s.wait(l, a.Spec)
	if name, native, ok := builtin(a.Spec.Digest); ok {
		strategy, err = host.NewNative(name, native, pluginapi.Config(a.Spec.Config))
	}
	if err != nil {
		return nil
	}
	subject := judge.Subject{Context: s.ctx, Strategy: strategy, IgnoresCapacity: ignoresCapacity(l)}
	report := subject.Assess(l.maskTraps(a.Input))
	if report != nil && report.Unplaceable > 0 {
		if terms := l.withExclusions(s.termsOf(l, strategy, a.Input), a.Input); terms != nil {
			report.Unplaceable = min(report.Unplaceable, unplaceable(terms, a.Input))
		}
	}
	return report
}

// unplaceable counts the shards whose rules permit neither a candidate nor an owner that is up. A goal considers only
// the candidates, from which prefer or health may have removed a node that the leader uses all the same.
func unplaceable(terms *constraint.Terms, in *pluginapi.Snapshot) (shards int) {
	rules := terms.Of(in)
	for i, owner := range in.Owners {
		shard := uint32(i)
		isUp := owner != pluginapi.NoOwner && in.Nodes[owner].State == pluginapi.StateUp
		isPlaced := isUp && !rules.IsMisplaced(shard)
		if !isPlaced && !rules.HasCandidate(shard) {
			shards++
		}
	}
	for _, shard := range in.Waiting {
		if in.Owners[shard] == pluginapi.NoOwner && !rules.HasCandidate(shard) {
			shards--
		}
	}
	return shards
}

// Goal returns how far a type was from its goal at a rebalance of this leader's term, and how long ago. It returns nil
// if that is not known. Of a named type it returns the worst class, with the unplaceable names of all. The caller must
// not change the report.
func (s *Strategist) Goal(t sharding.TypeName, term uint64) (worst *judge.Report, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g, unplaceable := s.goals[t], 0
	if g == nil || g.term != term {
		return nil, 0
	}
	for _, class := range slices.Sorted(maps.Keys(g.byClass)) {
		state := g.byClass[class]
		if state.report == nil {
			continue
		}
		unplaceable += state.report.Unplaceable
		if worst == nil || isWorse(state.report, worst) {
			worst, age = new(*state.report), time.Since(state.asked)
			worst.Class = class
		}
	}
	if worst != nil {
		worst.Unplaceable = unplaceable
	}
	return worst, age
}

func isWorse(a, b *judge.Report) bool {
	return cmp.Or(len(a.Error)-len(b.Error), len(a.Violations)-len(b.Violations), len(a.Unmet)-len(b.Unmet),
		cmp.Compare(a.Distance, b.Distance)) > 0
}

// Subject returns the strategy of a call that has been made, for the judge.
func (t *Trial) Subject(a *coordinator.AskStrategy) judge.Subject {
	l, memo := t.private.loaded[keyOf(a.Spec)], t.private.memoOf(a)
	return judge.Subject{
		Context: t.private.ctx, Strategy: l.strategy, IgnoresCapacity: l.ignoresCapacity,
		Prepare: memo.addTo,
	}
}
