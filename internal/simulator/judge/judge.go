// Package judge decides whether a strategy has harmed a simulated cluster. It watches one phase: some events, and
// then steady load until the placement has settled. It judges only outcomes, and knows no particular bug.
//
// A strategy that states a goal is held to it (goal.go). For any other, a placement or a move is accepted if some
// measure justifies it: the number of shards, their traffic, their size or a metric. See docs/strategies/search.md.
package judge

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// MaxRounds ends a phase that has not settled. A strategy that is only slow gets no finding for that.
	MaxRounds = 3000
	// graceRounds is how long a strategy may wait before it corrects a placement: just over five minutes.
	graceRounds = 160
	// maxRepeats is how often one shard has to move, without an event, to show that the moves will not end.
	maxRepeats = 8
	// maxTimeouts is how many goal calls in a row may time out before the judge gives up.
	maxTimeouts = 3
)

// Judge watches one type through one phase.
type Judge struct {
	Subject
	// Quiet is the number of rounds without a change after which the placement counts as settled.
	Quiet int
	// Allowed findings are not reported.
	Allowed []finding.Name
	// Balances names the measures that the strategy is known to balance. It is held to those more strictly.
	// The measure of a goal replaces them.
	Balances []string
	// SmallTypes also tries many small types on the nodes of the settled placement.
	SmallTypes bool
	// Replaces says that another strategy made the first placement, so this one may rearrange all of it once.
	Replaces bool
	// Sampled says that the nodes are only some of a cluster's, so a shard's rules may ask for one that is left out.
	Sampled bool

	gaps
	policyState
	findings       []finding.Finding
	ended          bool // further rounds would show nothing more
	placesStandbys bool
	proposes       bool // the last plan has moves; once nothing changes, that means that the host refuses them
	hostMoved      bool // for a pin, a rule or a return; moves that react to that are not needless
	sinceMove      int  // rounds
	idle           bool // nothing has changed for Quiet rounds
	timeouts       int  // of goal calls, in a row
	hasGoal        bool
	unreported     []string // the metrics of the last goal that no node reports
	unmet          []string // of the last goal
	further        []string // its metrics besides those that it balances
	repairs        bool     // a goal has had violations, so moves may have another reason than balance

	// These are since the last event.
	input    *pluginapi.Snapshot // of the last call
	initial  *pluginapi.Snapshot // of the first allocation
	guessed  bool                // a goal has had violations only because of its further metrics
	plans    int                 // rebalances in a row that have proposed moves
	moves    []model.Move        // whose targets the strategy has chosen
	repeats  map[place]int       // optional moves, by shard
	released map[uint32]string   // shards that the last plan has moved without a target, and their owners
	declined map[uint32]string   // shards for which the strategy has named no owner, and its reason
}

// Findings returns the first finding of each name.
func (j *Judge) Findings() []finding.Finding { return j.findings }

// Err says why the phase could not be judged, or returns nil.
func (j *Judge) Err() error {
	if j.timeouts > maxTimeouts && !j.ended {
		return errors.New("the strategy's goal calls keep exceeding their time budget")
	}
	return nil
}

// HasGoal reports whether the strategy has stated a goal, or has failed to.
func (j *Judge) HasGoal() bool { return j.hasGoal }

func (j *Judge) wants(name finding.Name) bool {
	return !slices.Contains(j.Allowed, name) &&
		!slices.ContainsFunc(j.findings, func(f finding.Finding) bool { return f.Name == name })
}

func (j *Judge) report(name finding.Name, detail string) {
	if detail != "" && j.wants(name) {
		j.findings = append(j.findings, finding.Finding{Name: name, Detail: detail, Advisory: j.isAdvisory(name)})
	}
}

// isAdvisory reports whether a finding only warns. The surplus moves of a policy are those of our search, which its
// author cannot mend.
func (j *Judge) isAdvisory(name finding.Name) bool {
	return !j.hasGoal && name.NeedsGoal() || j.isPolicy && name == finding.NeedlessMoves
}

// askGoal returns the goal for the last input, or nil if the strategy states none. ok is false if the call has failed.
// A timeout depends on how busy the machine is, so it is no finding.
func (j *Judge) askGoal() (goal *pluginapi.Goal, ok bool) {
	goal, err := j.goal(j.input)
	switch {
	case err == nil:
		j.timeouts = 0
	case errors.Is(err, host.ErrBudget):
		j.timeouts++
	default:
		j.hasGoal = true
		j.fail("goal", err.Error())
	}
	if goal != nil {
		j.hasGoal, j.repairs = true, j.repairs || len(goal.Violations) > 0
		j.unreported, j.unmet, j.further = unreportedMetrics(j.input, goal), goal.Unmet, goal.Metrics
		j.guessed = j.guessed || j.mayHaveGuessed() && j.metricsExplain(goal.Violations)
	}
	return goal, err == nil
}

func (j *Judge) fail(call, detail string) {
	j.ended = true
	j.report(finding.FailedCall, fmt.Sprintf("%s failed with %s and %s: %s", call,
		count(len(j.input.Nodes), "node"), count(len(j.input.Owners), "shard"), detail))
}

// Event precedes a change to the cluster. Moves after it may rightly undo those before.
func (j *Judge) Event() {
	j.closeMoves()
	j.input, j.initial, j.plans, j.repeats, j.released, j.declined = nil, nil, 0, nil, nil, nil
	j.guessed = false
}

// closeMoves judges the moves so far by themselves, because later ones have another cause.
func (j *Judge) closeMoves() {
	if !j.hostMoved {
		j.report(finding.NeedlessMoves, repeatedMoves(j.input, j.informedMoves()))
	}
	j.moves = nil
}

// Called follows a call of the strategy.
func (j *Judge) Called(ask *coordinator.AskStrategy, reply *coordinator.StrategyAnswered) {
	ask = new(*ask)
	ask.Input = j.Strategy.Visible(ask.Input)
	j.input = ask.Input
	if reply.Failure != nil { // the host's fallback decides from here on
		j.fail(ask.Op.String(), reply.Failure.Detail)
		return
	}
	j.followOwners()
	j.checkLimits(ask, reply)
	if ask.Op == pluginapi.OpRebalance {
		j.placesStandbys, j.released = reply.Plan.Standbys != nil, map[uint32]string{}
		j.proposes = len(reply.Plan.Moves)+len(reply.Plan.Standbys) > 0
		j.sampleGoal()
		j.followGaps(&reply.Plan)
		for _, mv := range reply.Plan.Moves {
			if mv.Target == pluginapi.NoTarget {
				j.released[mv.Shard] = j.input.Nodes[j.input.OwnerOf(mv.Shard)].Name
			}
		}
	}
	if ask.Op == pluginapi.OpAllocate && j.initial == nil {
		j.initial = ask.Input
	}
	if j.declined == nil {
		j.declined = map[uint32]string{}
	}
	for k, shard := range ask.Shards {
		delete(j.declined, shard)
		if reply.Homes.Nodes[k] == pluginapi.NoTarget && len(j.input.Candidates) > 0 {
			j.declined[shard] = reply.Homes.Reason
			if k < len(reply.Homes.Reasons) {
				j.declined[shard] = cmp.Or(reply.Homes.Reasons[k], reply.Homes.Reason)
			}
		}
		// The host skips such a move of stored state, but it would restart a shard that is in memory.
		to := reply.Homes.Nodes[k]
		if to != pluginapi.NoTarget && j.input.Nodes[to].Name == j.released[shard] && !j.input.Stoppable {
			owner := sharding.NodeID(j.released[shard])
			j.Moved(model.Move{Shard: shard, From: owner, To: owner, Chosen: true, Optional: true})
		}
	}
}

// sampleGoal looks for violations that explain a series of plans. It asks at the first, second, fourth and so on,
// because a goal call costs as much as a rebalance.
func (j *Judge) sampleGoal() {
	j.plans++
	if !j.proposes {
		j.plans = 0
	} else if (!j.repairs || j.mayHaveGuessed()) && j.plans&(j.plans-1) == 0 {
		j.askGoal()
	}
}

// Moved follows the start of a move.
func (j *Judge) Moved(mv model.Move) {
	if j.hasGoal && j.idle && mv.Chosen && !mv.Optional { // such as for a rule that the host applies after a delay
		j.closeMoves()
	}
	j.idle = false
	if j.completeRelease(mv) {
		return
	}
	if mv.Chosen {
		j.moves = append(j.moves, mv)
	} else if !mv.Standby {
		j.hostMoved = true
	}
	if !mv.Optional {
		return
	}
	if j.repeats == nil {
		j.repeats = map[place]int{}
	}
	key := place{shard: mv.Shard}
	if mv.Standby { // a shard has several, so only returns to one node tell
		key.node, key.standby = mv.To, true
	}
	j.repeats[key]++
	j.sinceMove = 0
	if j.repeats[key] == maxRepeats {
		j.ended = true
		path := pathOf(j.moves, mv.Shard)
		if j.released[mv.Shard] != "" {
			path += "; rebalance names no target, so allocate has chosen them"
		}
		j.report(finding.NeverSettles, fmt.Sprintf("shard %d keeps moving while nodes and load stay the same: %s",
			mv.Shard, path))
	}
}

// Done follows each round from the last event on, and reports whether the phase is over.
func (j *Judge) Done(m *model.Model) bool {
	idle := min(m.IdleRounds(), j.sinceMove)
	j.sinceMove++
	j.idle = idle >= j.Quiet
	switch {
	case j.ended:
		return true
	case !j.idle || m.Waits():
		return false
	case j.input == nil: // there is no candidate
		return true
	}
	return j.conclude(idle >= graceRounds)
}

// conclude judges a settled placement and the moves that led to it. Unless the verdict is final, it returns false
// instead of reporting something that the strategy may still correct.
func (j *Judge) conclude(final bool) bool {
	goal, ok := j.askGoal()
	if !ok {
		return j.ended || j.Err() != nil
	}
	g := j.owners(j.input, goal)
	g.unpinned = j.unpinnedShares(j.input, goal)
	found := j.judgePlacement(g)
	binding := slices.DeleteFunc(slices.Clone(found), func(f finding.Finding) bool { return j.isAdvisory(f.Name) })
	if !final && slices.ContainsFunc(binding, func(f finding.Finding) bool { return j.wants(f.Name) }) {
		return false
	}
	for _, f := range found {
		j.report(f.Name, f.Detail)
	}
	if !j.hostMoved {
		j.report(finding.NeedlessMoves, repeatedMoves(j.input, j.informedMoves()))
		if len(binding) == 0 { // an uneven placement is the cause of its moves
			j.report(finding.NeedlessMoves, j.unbalancingMoves(g))
		}
	}
	j.report(finding.GoalMissed, j.ignoredWeight(g, j.isPolicy))
	if goal != nil && goal.Hashed {
		j.report(finding.NeedlessMoves, j.movesAfterRestarts(j.input))
	}
	if goal != nil && goal.MovesPercent > 0 && !j.proposes && !isTemporary(j.input) && j.wants(finding.NeedlessMoves) {
		j.report(finding.NeedlessMoves, j.excessMoves(j.input, goal.MovesPercent))
	}
	if j.SmallTypes && g.balances() && j.wants(finding.StackedTypes) {
		j.report(finding.StackedTypes, j.stackedTypes(j.input))
	}
	return true
}

// unbalancingMoves finds moves that balance does not explain, if they can have no other reason.
func (j *Judge) unbalancingMoves(g *group) (detail string) {
	if j.Replaces || j.repairs || !g.balances() || g.awaitsMetrics() {
		return ""
	}
	isFixed := func(mv model.Move) bool { return !g.placement.Movable(mv.Shard) }
	if g.goal != nil && len(g.goal.Fixed) > 0 && slices.ContainsFunc(j.moves, isFixed) {
		return ""
	}
	countsOnly := g.stated() == Shards || g.stated() == "" && slices.Equal(j.Balances, []string{Shards})
	if countsOnly && len(g.views) <= 1 {
		detail = surplusCopies(j.moves)
	}
	useless := uselessMoves(g, j.moves)
	if useless != "" && slices.ContainsFunc(g.views, func(v *group) bool { return uselessMoves(v, j.moves) == "" }) {
		useless = ""
	}
	return cmp.Or(detail, crossingMoves(g.measures, j.moves), useless)
}

// Expired ends a phase that has run out of rounds. The goal call must work for that input too.
func (j *Judge) Expired() {
	if j.input != nil && !j.ended {
		j.askGoal()
	}
	j.Event()
}

// judgePlacement returns what is wrong with the placement of the last call.
func (j *Judge) judgePlacement(g *group) (found []finding.Finding) {
	terms := j.bindingTerms()
	if detail := j.unallocated(g.goal, terms); detail != "" {
		return []finding.Finding{{Name: finding.Unallocated, Detail: detail}}
	}
	if detail := j.neglected(terms); detail != "" && !j.proposes && !isTemporary(j.input) {
		return []finding.Finding{{Name: finding.GoalMissed, Detail: detail}}
	}
	switch {
	case j.proposes || isTemporary(j.input) || g.awaitsMetrics():
		return nil
	case g.goal == nil:
		found = g.judge(j.Balances)
	default:
		found = g.judgeGoal(j.Balances)
	}
	if j.placesStandbys && j.input.Standby != nil {
		found = append(found, judgeStandbys(g, j.weights(j.input))...)
	}
	return found
}

// isTemporary reports whether a strategy may rightly wait: for the end of an upgrade, or for the shards of a node that
// is no candidate.
func isTemporary(in *pluginapi.Snapshot) bool {
	return in.MixedVersions() || slices.ContainsFunc(in.Owners, func(owner uint32) bool {
		return owner != pluginapi.NoOwner && !in.IsCandidate(int(owner))
	})
}

// unallocated describes shards that lack an owner for no good reason. terms is nil except for a policy with
// Require. Its shards may wait for a permitted node, but it may not replace a strategy if running ones then have none.
func (j *Judge) unallocated(goal *pluginapi.Goal, terms *constraint.Input) string {
	in, excused := j.input, []uint32(nil)
	if goal != nil && (!j.Replaces || j.Sampled) { // a new strategy must find owners in the cluster as it is
		excused = slices.Sorted(slices.Values(goal.Unplaceable))
	}
	shards := slices.DeleteFunc(slices.Sorted(maps.Keys(j.declined)), func(shard uint32) bool {
		owner := in.OwnerOf(shard)
		_, isExcused := slices.BinarySearch(excused, shard)
		if terms != nil {
			isExcused = !terms.HasCapacity(shard)
		}
		return isExcused || owner != pluginapi.NoTarget && in.Nodes[owner].State != pluginapi.StateDraining &&
			in.Nodes[owner].State != pluginapi.StateLeaving
	})
	if len(shards) == 0 {
		switch {
		case goal == nil || !j.Replaces || j.Sampled || len(in.Candidates) == 0:
			return ""
		case terms != nil:
			_, stranded := j.misplaced(terms)
			return Unplaceable(len(stranded))
		}
		return Unplaceable(len(goal.Unplaceable))
	}
	where := "without an owner"
	if owner := in.OwnerOf(shards[0]); owner != pluginapi.NoTarget {
		where = fmt.Sprintf("on the %s node %s", in.Nodes[owner].State, in.Nodes[owner].Name)
	}
	return fmt.Sprintf("allocate leaves %s %s, although it has %s%s", count(len(shards), "shard"), where,
		count(len(in.Candidates), "candidate"), reasonText(j.declined[shards[0]]))
}

// Unplaceable says that a goal lists so many shards as unplaceable. It returns "" for none.
func Unplaceable(shards int) string {
	if shards == 0 {
		return ""
	}
	return "its rules allow no node for " + count(shards, "shard") + ", so none can get a new owner: check the " +
		"roles, tags and zones that it requires, and its hard limits"
}

func reasonText(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(" (its reason: %.200q)", reason)
}

func count(n int, noun string) string { return scheduler.Count(n, noun) }

// completeRelease reports whether an allocation ends a move to no node, and makes the two one move.
func (j *Judge) completeRelease(mv model.Move) bool {
	for k := len(j.moves) - 1; k >= 0 && mv.From == "" && !mv.Standby && j.input != nil && j.input.Stoppable; k-- {
		if last := &j.moves[k]; last.Shard == mv.Shard {
			released := last.To == ""
			last.To = cmp.Or(last.To, mv.To)
			return released
		}
	}
	return false
}
