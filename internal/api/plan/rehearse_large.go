package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The largest cluster that is rehearsed as it is. The shards are those of all types.
const maxRehearsedNodes, maxRehearsedShards = 32, 1000

// maxScaledShards bounds the memory that a rehearsal takes from a node's entities.
const maxScaledShards = 1_000_000

// maxRehearsedClasses bounds the time that a named type takes.
const maxRehearsedClasses = 4

// rehearseLarge rehearses each input of a type. Of many classes, it takes the largest and the one with the fewest
// workers.
func rehearseLarge(
	ctx context.Context, full *model.Model, t sharding.TypeName, next protocol.StrategySpec, calls Strategies,
	allowed []finding.Name,
) (found []finding.Finding, err error) {
	full.Elect()
	if named := full.NamedType(t); named != nil && named.NumWanted() == 0 {
		return rehearseWithoutNames(full, t, next, calls, allowed)
	}
	inputs := inputsOf(full, t)
	if len(inputs) > maxRehearsedClasses {
		slices.SortStableFunc(inputs[maxRehearsedClasses-1:], func(a, b Input) int {
			return len(a.Snapshot.Candidates) - len(b.Snapshot.Candidates)
		})
		inputs = inputs[:maxRehearsedClasses]
	}
	for k := 0; k < len(inputs) && err == nil; k++ {
		var more []finding.Finding
		more, err = rehearseInput(ctx, full, inputs[k].Snapshot, t, next, calls, allowed)
		for _, f := range more {
			if inputs[k].Class != "" {
				f.Detail = fmt.Sprintf("among the names that require %q, %s", inputs[k].Class, f.Detail)
			}
			if !slices.ContainsFunc(found, func(other finding.Finding) bool { return other.Name == f.Name }) {
				found = append(found, f)
			}
		}
	}
	return found, err
}

func errNoWorker(t sharding.TypeName) error {
	return fmt.Errorf("type %s has no worker that may get shards", t)
}

// rehearseWithoutNames tries a strategy for a type that has no name to place, with one made-up name on each worker.
// Only a failed call counts, because where such names go says nothing about the real ones.
func rehearseWithoutNames(
	full *model.Model, t sharding.TypeName, next protocol.StrategySpec, calls Strategies, allowed []finding.Name,
) ([]finding.Finding, error) {
	seen, workers := full.Machine.StrategyInput(t), full.Accepting(t)
	if seen == nil || len(workers) == 0 {
		return nil, errNoWorker(t)
	}
	in := pluginapi.Snapshot{
		Type: seen.Type, Revision: seen.Revision, Now: seen.Now, Nodes: seen.Nodes, Stoppable: seen.Stoppable,
	}
	for _, w := range workers {
		in.Candidates = append(in.Candidates, in.NodeIndex(string(w.Member.Node)))
	}
	slices.Sort(in.Candidates)
	in.Candidates = slices.Compact(in.Candidates)
	for _, n := range in.Candidates {
		in.Owners = append(in.Owners, uint32(n))
	}
	found, err := callAtFullSize(calls, t, next, in, true)
	if found.Name != finding.FailedCall || slices.Contains(allowed, found.Name) {
		return nil, err
	}
	found.Detail += " (the type has no names to place, so these are made up)"
	return []finding.Finding{found}, err
}

// rehearseInput plays the phases on a small copy of the cluster. Only a call at full size shows whether a strategy
// fits its limits, so it makes one of each operation too.
func rehearseInput(
	ctx context.Context, full *model.Model, in *pluginapi.Snapshot, t sharding.TypeName, next protocol.StrategySpec,
	calls Strategies, allowed []finding.Name,
) (found []finding.Finding, err error) {
	if in == nil {
		return nil, nil
	}
	noun := "node"
	if full.Types[t].Workers {
		noun = "worker"
		if len(in.Candidates) == 0 || len(full.Accepting(t)) == 0 {
			return nil, errNoWorker(t)
		}
	}
	if len(in.Candidates) == 0 {
		return nil, nil
	}
	ours, slow := callAtFullSize(calls, t, next, *in, full.Types[t].Workers)
	small, err := full.ScaleDown(t, in)
	if small != nil && ours.Name != finding.FailedCall {
		found, err = rehearseAll(ctx, State{Leader: small}, t, next, calls, allowed, true)
	}
	for k := range found {
		found[k].Detail += fmt.Sprintf(" (in a copy with %s and %s)", scheduler.Count(len(small.Members), noun),
			scheduler.Count(len(small.Loads[t]), "shard"))
	}
	if len(found) > 0 && (len(small.Loads[t]) < len(in.Owners) || len(small.Members) < len(in.Candidates)) {
		found = confirm(found, calls, t, next, *in)
	}
	if ours.Name == "" && len(found) == 0 {
		return nil, cmp.Or(err, slow)
	}
	active, _ := full.State.Strategy(t)
	// An error says nothing about its decisions.
	theirs, _ := callAtFullSize(calls, t, active.Spec, *in, full.Types[t].Workers)
	found = slices.DeleteFunc(found, func(f finding.Finding) bool {
		return f.Name == ours.Name || theirs.Name != "" && !endsPhase(f) // a repair must not be held up
	})
	if ours.Name != "" && ours.Name != theirs.Name && !slices.Contains(allowed, ours.Name) {
		found = slices.Insert(found, 0, ours)
	}
	return found, cmp.Or(err, slow)
}

// confirm returns those findings from a reduced copy that also say something about the cluster. The copy merges shards
// and numbers them again, which changes the meaning of a limit and of a term that selects shards. With such terms,
// only failed calls and endless moves count. Unmet rules are taken from the cluster itself.
func confirm(
	found []finding.Finding, calls Strategies, t sharding.TypeName, spec protocol.StrategySpec, in pluginapi.Snapshot,
) (confirmed []finding.Finding) {
	s, has := calls.(subjects)
	if !has {
		return found
	}
	in.Config = spec.Config
	subject := s.Subject(&coordinator.AskStrategy{Type: t, Spec: spec, Op: pluginapi.OpRebalance, Input: &in})
	actual, distorted := cmp.Or(subject.Assess(&in), &judge.Report{}), subject.DependsOnShards(&in)
	for _, f := range found {
		keep := !distorted || f.Name == finding.FailedCall || f.Name == finding.NeverSettles
		switch f.Name {
		case finding.UnmetRule:
			keep, f.Detail = len(actual.Unmet) > 0, "before any move, its goal has "+judge.UnmetText(actual.Unmet)
		case finding.UnknownMetric:
			keep = len(actual.Unreported) > 0
		default:
		}
		if keep {
			confirmed = append(confirmed, f)
		}
	}
	return confirmed
}

// callAtFullSize has a strategy rebalance, and allocate as many shards as a leader asks for at once. It returns the
// finding failed-call or unallocated, or else the zero value.
func callAtFullSize(
	calls Strategies, t sharding.TypeName, spec protocol.StrategySpec, in pluginapi.Snapshot, workers bool,
) (finding.Finding, error) {
	calls.ResetMemos()
	in.Config, in.MaxMoves = spec.Config, uint64(cmp.Or(spec.MovesPass, scheduler.LeavingTogether))
	freed := in
	freed.Owners = slices.Clone(in.Owners)
	allocate := coordinator.AskStrategy{Type: t, Spec: spec, Op: pluginapi.OpAllocate, Input: &freed}
	most, placement := scheduler.ShardsPerCallOn(len(in.Nodes)), in.Placement()
	rebalance := coordinator.AskStrategy{Type: t, Spec: spec, Op: pluginapi.OpRebalance, Input: &in}
	excused := 0 // shards that have no owner now, and may wait for a node that the policy permits
	for _, ask := range []coordinator.AskStrategy{rebalance, allocate} {
		for i := uint32(0); ask.Op == pluginapi.OpAllocate && int(i) < len(in.Owners) && len(ask.Shards) < most; i++ {
			if placement.Movable(i) {
				ask.Shards, freed.Owners[i] = append(ask.Shards, i), pluginapi.NoOwner
			}
		}
		reply, err := calls.Call(ask)
		if workers { // a small fleet may grow
			most = max(most, reply.MostShards)
		}
		call := fmt.Sprintf("with %s and %s, %s", scheduler.Count(len(in.Nodes), "node"),
			scheduler.Count(len(in.Owners), "shard"), ask.Op)
		switch f := reply.Failure; {
		case err != nil:
			return finding.Finding{}, err
		case f != nil && f.Verdict == host.VerdictBudget.String():
			return finding.Finding{}, errTimeouts(spec)
		case f != nil:
			return finding.Finding{Name: finding.FailedCall, Detail: call + " failed: " + f.Detail}, nil
		}
		for k, node := range reply.Homes.Nodes {
			if node == pluginapi.NoTarget && !mayWait(reply.Terms, &in, ask.Shards[k]) {
				return finding.Finding{Name: finding.Unallocated, Detail: call + " leaves shards without an owner"}, nil
			}
		}
		if reply.Terms != nil {
			isOwned := func(owner uint32) bool { return owner != pluginapi.NoOwner }
			excused = max(len(slices.DeleteFunc(slices.Clone(in.Owners), isOwned))-len(in.Waiting), 0)
		}
	}
	if s, has := calls.(subjects); has {
		subject := s.Subject(&rebalance)
		report := subject.Assess(&in)
		if report != nil && report.Unplaceable > excused {
			return finding.Finding{Name: finding.Unallocated, Detail: judge.Unplaceable(report.Unplaceable)}, nil
		}
	}
	return finding.Finding{}, nil
}

// mayWait reports whether a policy may decline a shard: it has no owner now, or only a hard limit is in its way.
func mayWait(terms *constraint.Terms, in *pluginapi.Snapshot, shard uint32) bool {
	return terms != nil && (in.Owners[shard] == pluginapi.NoOwner || len(terms.Limits) > 0 &&
		terms.Of(in).HasCandidate(shard))
}
