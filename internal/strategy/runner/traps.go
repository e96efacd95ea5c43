package runner

import (
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/pluginapi"
)

// One call evaluates a policy for all nodes, so a function that traps on the tags of one node fails the whole call.
// That node is found by bisection. It counts as forbidden by every Require, and is left out of later calls until its
// labels change. This file does that for the terms that bind, and excluded.go for all others.

// maxFailedCalls bounds the bisection of one evaluation. The next one goes on without the nodes that it has found.
const maxFailedCalls = 64

// isFault reports whether the same call would fail again.
func isFault(err error) bool {
	_, failed := errors.AsType[*host.CallError](err)
	return failed && !errors.Is(err, host.ErrBudget)
}

// withoutCandidates returns an input for which a policy evaluates no function of a node but those that bind.
func withoutCandidates(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	out := *in
	out.Candidates = nil
	return &out
}

// among returns an input with some nodes of another, and a number of shards without owners.
func among(in *pluginapi.Snapshot, nodes []int, shards int) *pluginapi.Snapshot {
	out := &pluginapi.Snapshot{Type: in.Type, Owners: slices.Repeat([]uint32{pluginapi.NoOwner}, shards)}
	for _, n := range nodes {
		out.Nodes = append(out.Nodes, in.Nodes[n])
	}
	return out
}

// withCandidates is among for one shard, and keeps the candidates.
func withCandidates(in *pluginapi.Snapshot, nodes []int) *pluginapi.Snapshot {
	part := among(in, nodes, 1)
	for j, n := range nodes {
		if in.IsCandidate(n) {
			part.Candidates = append(part.Candidates, j)
		}
	}
	return part
}

func labelsOf(n *pluginapi.Node) string {
	return fmt.Sprintf("%q %q %q %q %d", n.Name, n.Zone, n.Roles, n.Tags, n.Weight)
}

func bindingIn(terms *pluginapi.Terms) []pluginapi.Term {
	if terms == nil {
		return nil
	}
	t := constraint.TermsOf(terms.List)
	return slices.Concat(t.Require, t.Limits)
}

// evaluateInParts evaluates terms that fail for some nodes. It returns nil if they fail for another reason, or if
// there are more such nodes to be found.
func (s *Strategist) evaluateInParts(l *loading, strategy *host.Strategy, in *pluginapi.Snapshot) *constraint.Terms {
	stored, _ := l.traps.Load(in.Type)
	known, _ := stored.(map[string]string)
	failed, found := map[int]string{}, map[string]string{}
	var list []pluginapi.Term
	var rest []int
	for n := range in.Nodes {
		if labels := labelsOf(&in.Nodes[n]); known[labels] != "" {
			failed[n], found[labels] = known[labels], known[labels]
		} else {
			rest = append(rest, n)
		}
	}
	// try takes the figures of some nodes. Only the first call that works needs the shards.
	try := func(nodes []int) error {
		shards := 1
		if list == nil {
			shards = len(in.Owners)
		}
		terms, err := strategy.Terms(s.ctx, among(in, nodes, shards))
		rules := bindingIn(terms)
		switch {
		case err != nil:
			return err
		case len(rules) == 0, list != nil && len(rules) != len(list):
			return errors.New("the number of rules has changed")
		case list == nil:
			list = slices.Clone(rules)
			for k := range rules {
				list[k].Nodes = make([]uint64, len(in.Nodes))
			}
		}
		for k := range rules {
			for j, n := range nodes {
				list[k].Nodes[n] = rules[k].Nodes[j]
			}
		}
		return nil
	}
	failures := 0
	var bisect func(nodes []int) bool
	bisect = func(nodes []int) bool {
		err := try(nodes)
		if !isFault(err) {
			return err == nil
		}
		failures++
		if failures >= maxFailedCalls || len(nodes) == 0 || list == nil && try(nil) != nil {
			return false
		}
		if len(nodes) > 1 {
			return bisect(nodes[:len(nodes)/2]) && bisect(nodes[len(nodes)/2:])
		}
		why := metadata.Clip(failureOf(err).String())
		failed[nodes[0]], found[labelsOf(&in.Nodes[nodes[0]])] = why, why
		return true
	}
	complete := bisect(rest)
	if len(found) > 0 {
		l.traps.Store(in.Type, found)
	} else {
		l.traps.Delete(in.Type)
	}
	if !complete {
		return nil
	}
	out := constraint.TermsOf(list)
	out.Failed = failed
	return out
}

// maskTraps returns the input for a decision, in which no excluded node is a candidate. A policy evaluates some terms
// even for a node that is none, so one that is known to trap gets the labels of another. The leader moves its shards
// by the real ones.
func (l *loading) maskTraps(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	stored, _ := l.traps.Load(in.Type)
	known, _ := stored.(map[string]string)
	excluded := l.exclusionsIn(in)
	if len(known)+len(excluded) == 0 {
		return in
	}
	isExcluded := func(n int) bool { return excluded.keyOf(&in.Nodes[n]) != "" }
	traps := func(n pluginapi.Node) bool { return known[labelsOf(&n)] != "" || excluded.keyOf(&n) != "" }
	out := *in
	out.Candidates = slices.DeleteFunc(slices.Clone(in.Candidates), isExcluded)
	like := slices.IndexFunc(in.Nodes, func(n pluginapi.Node) bool { return !traps(n) })
	if len(out.Candidates) > 0 {
		like = out.Candidates[0]
	}
	out.Nodes = slices.Clone(in.Nodes)
	for n, node := range in.Nodes {
		if !traps(node) || out.IsCandidate(n) {
			continue
		}
		if like >= 0 {
			copyLabels(&out.Nodes[n], &in.Nodes[like])
		} else {
			copyLabels(&out.Nodes[n], &pluginapi.Node{Weight: node.Weight})
		}
	}
	return &out
}

func copyLabels(to, from *pluginapi.Node) {
	to.Zone, to.Roles, to.Tags, to.Weight = from.Zone, from.Roles, from.Tags, from.Weight
}

// failureFor is failureOf for a decision. If a policy's terms trap for one node alone, it names the first such node.
func (s *Strategist) failureFor(
	l *loading, strategy *host.Strategy, in *pluginapi.Snapshot, err error,
) *coordinator.StrategyFailure {
	f := failureOf(err)
	if f == nil || f.Verdict != host.VerdictTrap.String() || l.exports.Load() == exportsNoTerms {
		return f
	}
	fails := func(nodes []int) bool {
		_, err := strategy.Terms(s.ctx, withCandidates(in, nodes))
		return isFault(err)
	}
	nodes := make([]int, len(in.Nodes))
	for n := range nodes {
		nodes[n] = n
	}
	if !fails(nodes) || fails(nil) {
		return f
	}
	for len(nodes) > 1 {
		if half := len(nodes) / 2; fails(nodes[:half]) {
			nodes = nodes[:half]
		} else {
			nodes = nodes[half:]
		}
	}
	if fails(nodes) {
		f.Detail = fmt.Sprintf("for node %s: %s", in.Nodes[nodes[0]].Name, f.Detail)
	}
	return f
}
