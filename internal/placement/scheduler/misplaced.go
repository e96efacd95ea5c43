package scheduler

import (
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/pluginapi"
)

// A new policy, or new labels, may forbid the node that a shard is on. The policy moves such a shard in its next plan,
// unless that call offers it no permitted node.

// admitMisplaced adds those shards to a plan, and the ones on nodes for which the policy cannot be evaluated. They get
// their targets from an allocation, which can offer other nodes.
func (r *rebalancer) admitMisplaced(b *batch, c *Call, plan *pluginapi.Plan) {
	type kind struct {
		rules constraint.RuleSet
		traps bool
	}
	v, policy := r.view, &r.view.constraints.Policy
	needsCall := map[kind]bool{}
	var planned metadata.ShardSet
	for _, mv := range plan.Moves {
		planned.Add(mv.Shard)
	}
	for _, i := range policy.Misplaced() {
		if v.ClassOf(i) != r.class {
			continue
		}
		k := kind{policy.RulesOf(i), policy.Trap(v.ownerOf(i)) != ""}
		if _, known := needsCall[k]; !known {
			isStuck := k.traps || !v.anyMayTake(i, c.choice.candidates)
			needsCall[k] = isStuck && len(r.widerNodes(Reallocation, i)) > 0
		}
		if needsCall[k] && !planned.Has(i) && !b.full() {
			r.admit(b, v.openIntent(Rebalance, i))
		}
	}
}

// leavesForbidden reports whether an intent takes a shard off a node that is forbidden for it. That outranks prefer.
func (v *View) leavesForbidden(in *Intent) bool {
	return in.Role == Owner && v.verdict(in.Shard, in.from).Forbids()
}

// reasonToLeave says that the policy forbids a shard's owner, or else returns the strategy's own reason.
func (v *View) reasonToLeave(i uint32, own string) string {
	if verdict := v.verdict(i, v.ownerOf(i).Member); verdict.Kind == constraint.PolicyRule {
		own = verdict.String()
	}
	return metadata.Clip(own)
}
