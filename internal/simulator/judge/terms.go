package judge

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// A policy's goal comes from the same library as its decisions. So the judge reads the terms as well, and checks
// Require by them: no shard arrives on a forbidden node, none stays there if it could leave, and one may wait only
// while no candidate is permitted. A hard limit is checked likewise, by the figures of each decision's input.

// policyState is what the judge knows of a strategy's terms.
type policyState struct {
	asked    *host.Strategy // that the next three fields describe
	isPolicy bool
	requires bool                // or has a hard limit
	limits   []string            // the loads of its limits
	previous *pluginapi.Snapshot // the last placement that was checked; events do not reset it
	excused  map[uint32]bool     // shards that have been pinned in this phase, or have waited for their state
}

// Start tells the judge of the placement before the first event, so that a failover in the first round is checked too.
func (j *Judge) Start(in *pluginapi.Snapshot) { j.previous = in }

// askTerms returns the terms for the last input, or nil. A module whose terms fail also fails its decisions.
func (j *Judge) askTerms() *pluginapi.Terms {
	if j.Strategy == nil || j.asked == j.Strategy && !j.requires {
		return nil
	}
	terms, err := j.Strategy.Terms(j.Context, j.Subject.input(j.input))
	if err != nil {
		return nil
	}
	j.asked, j.isPolicy, j.requires, j.limits = j.Strategy, terms != nil, false, nil
	for i := 0; terms != nil && i < len(terms.List); i++ {
		t := &terms.List[i]
		j.requires = j.requires || t.Binds()
		if t.Kind == pluginapi.TermLimit {
			j.limits = append(j.limits, t.Of)
		}
	}
	return terms
}

// DependsOnShards reports whether the strategy is a policy with a limit, or with a term for only some shards.
func (s *Subject) DependsOnShards(in *pluginapi.Snapshot) bool {
	if s.Strategy == nil {
		return false
	}
	terms, err := s.Strategy.Terms(s.Context, s.input(in))
	return err == nil && terms != nil && slices.ContainsFunc(terms.List, func(t pluginapi.Term) bool {
		return t.Kind == pluginapi.TermLimit || t.Shards != nil
	})
}

// followOwners finds a shard that has come to a forbidden node since the last call. It may follow a pin, or return to
// the node that has its state.
func (j *Judge) followOwners() {
	if j.asked != j.Strategy {
		j.askTerms()
	}
	was, in := j.previous, j.input
	j.previous = in
	if !j.requires || was == nil || len(was.Owners) != len(in.Owners) {
		return
	}
	if j.excused == nil {
		j.excused = map[uint32]bool{}
	}
	for _, pin := range slices.Concat(was.Pinned, in.Pinned) {
		j.excused[pin.Shard] = true
	}
	for _, shard := range was.Waiting {
		j.excused[shard] = true
	}
	var arrived []uint32
	before, after := destinations(was), destinations(in)
	for i, n := range after {
		if n == pluginapi.NoOwner || j.excused[uint32(i)] {
			continue
		}
		if before[i] == pluginapi.NoOwner || was.Nodes[before[i]].Name != in.Nodes[n].Name {
			arrived = append(arrived, uint32(i))
		}
	}
	if arrived == nil {
		return
	}
	terms := j.bindingTerms()
	for k := 0; terms != nil && k < len(arrived); k++ {
		shard := arrived[k]
		verdict := terms.Check(shard, int(after[shard]))
		if !verdict.Forbids() {
			continue
		}
		detail := fmt.Sprintf("shard %d goes to node %s, which %s forbids", shard, verdict.Node, verdict.Rule)
		if was.Standby != nil {
			detail += ": standbys ignore Require, so a cluster refuses this policy for a type that has them"
		}
		j.report(finding.GoalMissed, detail)
		return
	}
}

// destinations returns each shard's owner, or the target of its handoff.
func destinations(in *pluginapi.Snapshot) []uint32 {
	nodes := slices.Clone(in.Owners)
	for _, b := range in.Busy {
		if b.Target != pluginapi.NoTarget {
			nodes[b.Shard] = uint32(b.Target)
		}
	}
	return nodes
}

// bindingTerms returns the terms as they apply to the last input. It is nil unless the strategy is a policy with
// Require or a hard limit.
func (j *Judge) bindingTerms() *constraint.Input {
	terms := j.askTerms()
	if terms == nil || !j.requires {
		return nil
	}
	return constraint.TermsOf(terms.List).Of(j.input)
}

// checkLimits finds a decision that takes a node over a hard limit. The leader refuses it, so no placement shows it.
func (j *Judge) checkLimits(ask *coordinator.AskStrategy, reply *coordinator.StrategyAnswered) {
	if reply.Terms == nil || reply.Terms.Limits == nil {
		return
	}
	v := reply.Terms.CheckDecision(ask.Input, constraint.MovesOf(reply.Plan, ask.Shards, reply.Homes))
	if v != nil && v.Kind == constraint.HardLimit { // a broken Require is a failed call
		detail := fmt.Sprintf("shard %d would take node %s over the hard %s", v.Shard, v.Node, v.Rule)
		j.report(finding.GoalMissed, detail)
	}
}

// misplaced returns the movable shards on forbidden nodes: those that could leave, and those that have nowhere to go.
func (j *Judge) misplaced(terms *constraint.Input) (free, stranded []uint32) {
	placement := j.input.Placement()
	for shard := range uint32(len(j.input.Owners)) {
		switch {
		case !terms.IsMisplaced(shard) || !placement.Movable(shard):
		case terms.HasCapacity(shard):
			free = append(free, shard)
		case !terms.HasCandidate(shard):
			stranded = append(stranded, shard)
		}
	}
	return free, stranded
}

// neglected describes a shard that stays on a forbidden node although it could leave, or returns "". terms may be nil.
func (j *Judge) neglected(terms *constraint.Input) string {
	if terms == nil {
		return ""
	}
	free, _ := j.misplaced(terms)
	if len(free) == 0 {
		return ""
	}
	verdict := terms.Check(free[0], j.input.OwnerOf(free[0]))
	return fmt.Sprintf("shard %d stays on node %s, which %s forbids, although a candidate is permitted", free[0],
		verdict.Node, verdict.Rule)
}

// allocatedBlindly reports whether a policy has placed shards by their number, because a limit had no figures yet.
func (j *Judge) allocatedBlindly() bool {
	return j.initial != nil && slices.ContainsFunc(j.limits, func(of string) bool {
		values := j.initial.Load.Metric(of)
		if of == trafficName {
			values = j.initial.Load.RateSlow
		}
		return slices.Contains(j.further, of) &&
			!slices.ContainsFunc(values, func(v uint32) bool { return v != pluginapi.UnknownLoad })
	})
}

const stableTerms = "terms that depend only on the configuration, a shard's number and a node's labels"

// expectedOfPolicy has what the author of a policy can change. The search makes its decisions.
var expectedOfPolicy = map[finding.Name]string{
	finding.FailedCall:     "functions that answer for any node, even without tags, and enough `fuel` for this size",
	finding.Unallocated:    "a Require that some node meets: check its roles, tags and zones",
	finding.NeverSettles:   stableTerms + ", and a Tolerance above the noise of the load",
	finding.NeedlessMoves:  stableTerms + ", and a Tolerance above the noise of the load",
	finding.GoalMissed:     stableTerms + "; with Require, a type without standbys",
	finding.UnusedNode:     "a Capacity that fits each node, and a Budget and max_moves that let shards move",
	finding.OverloadedNode: "a Capacity that fits each node, and a Budget and max_moves that let shards move",
}

// Expected says what a strategy without a finding does, or what such a policy states.
func Expected(name finding.Name, isPolicy bool) string {
	switch {
	case !isPolicy:
		return name.Expected()
	case expectedOfPolicy[name] != "":
		return expectedOfPolicy[name]
	}
	return stableTerms
}
