package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cluster/model"
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// The largest cluster that is rehearsed as it is. The shards are those of all types.
const maxRehearsedNodes, maxRehearsedShards = 32, 1000

// maxScaledShards bounds the memory that a rehearsal takes from a node's entities.
const maxScaledShards = 1_000_000

// rehearseLarge plays the phases on a small copy of the cluster. Only a call at full size shows whether a strategy
// fits its limits, so it makes one of each operation too.
func rehearseLarge(
	ctx context.Context, from State, t sharding.TypeName, next protocol.StrategySpec, calls Strategies,
	allowed []finding.Name,
) (found []finding.Finding, err error) {
	if from.OnNode && from.numShards() > maxScaledShards {
		return nil, fmt.Errorf("a node rehearses at most %d shards of all types", maxScaledShards)
	}
	full, err := model.Restore(ctx, from.Leader, nil)
	if err != nil {
		return nil, err
	}
	full.Elect()
	in := full.Machine.StrategyInput(t)
	if in == nil || len(in.Candidates) == 0 {
		return nil, nil
	}
	failure, err := callAtFullSize(calls, t, next, *in)
	if err != nil {
		return nil, err
	}
	if failure != "" && !slices.Contains(allowed, finding.FailedCall) {
		active, _ := full.State.Strategy(t)
		shared, _ := callAtFullSize(calls, t, active.Spec, *in) // an error means that it cannot be loaded
		if shared == "" {
			return []finding.Finding{{Name: finding.FailedCall, Detail: "on the cluster as it is, " + failure}}, nil
		}
	}
	small, err := full.ScaleDown(t, in)
	if small == nil {
		return nil, err
	}
	found, err = rehearseAll(ctx, State{Leader: small}, t, next, calls, allowed)
	for k := range found {
		found[k].Detail += fmt.Sprintf(" (in a copy with %s and %s)", scheduler.Count(len(small.Members), "node"),
			scheduler.Count(len(small.Loads[t]), "shard"))
	}
	return found, err
}

// callAtFullSize has a strategy rebalance, and allocate as many shards as a leader asks for at once. It describes the
// first failure.
func callAtFullSize(
	calls Strategies, t sharding.TypeName, spec protocol.StrategySpec, in pluginapi.Snapshot,
) (failure string, err error) {
	calls.ResetMemos()
	in.Config, in.MaxMoves = spec.Config, uint64(cmp.Or(spec.MovesPass, scheduler.LeavingTogether))
	freed := in
	freed.Owners = slices.Clone(in.Owners)
	allocate := coordinator.AskStrategy{Type: t, Spec: spec, Op: pluginapi.OpAllocate, Input: &freed}
	most := scheduler.ShardsPerCallOn(len(in.Nodes))
	for i := range uint32(len(in.Owners)) {
		if len(allocate.Shards) < most && !in.IsBusy(i) && !slices.Contains(in.Waiting, i) {
			allocate.Shards, freed.Owners[i] = append(allocate.Shards, i), pluginapi.NoOwner
		}
	}
	rebalance := coordinator.AskStrategy{Type: t, Spec: spec, Op: pluginapi.OpRebalance, Input: &in}
	for _, ask := range []coordinator.AskStrategy{rebalance, allocate} {
		reply, err := calls.Call(ask)
		switch f := reply.Failure; {
		case err != nil:
			return "", err
		case f != nil && f.Verdict == host.VerdictBudget.String():
			return "", errTimeouts(spec)
		case f != nil:
			return fmt.Sprintf("%s failed with %s and %s: %s", ask.Op, scheduler.Count(len(in.Nodes), "node"),
				scheduler.Count(len(in.Owners), "shard"), f.Detail), nil
		}
	}
	return "", nil
}
