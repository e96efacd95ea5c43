package runner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// Which terms a policy has depends only on its configuration. So a module is asked once whether it has a Require or
// a hard limit, and only one that has is asked for its terms again, with each decision.

// The values of loading.exports.
const (
	exportsUnknown int32 = iota
	exportsNoTerms
	exportsNoRequire
	exportsRequire
)

// AskTerms reads terms in the background, and posts TermsAnswered. After Close it does nothing.
func (s *Strategist) AskTerms(a coordinator.AskTerms) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	read := func(spec protocol.StrategySpec) *constraint.Terms {
		if s.allowed(a.Type, spec.Digest) != nil {
			return nil
		}
		s.mu.Lock()
		l := s.start(spec)
		s.mu.Unlock()
		defer s.release(l)
		strategy, err := s.wait(l, spec)
		if err != nil {
			return nil
		}
		return l.withExclusions(s.readTerms(l, strategy, &a), a.Input)
	}
	s.wg.Go(func() { s.cfg.Post(answerTerms(&a, read)) })
}

// ReadTerms is AskTerms for a simulated coordinator. The error says that the strategy cannot be loaded.
func (t *Trial) ReadTerms(a coordinator.AskTerms) (coordinator.TermsAnswered, error) {
	_, err := t.loaded(&coordinator.AskStrategy{Type: a.Type, Spec: a.Spec})
	if err != nil {
		return coordinator.TermsAnswered{}, err
	}
	return answerTerms(&a, func(spec protocol.StrategySpec) *constraint.Terms {
		l, err := t.loaded(&coordinator.AskStrategy{Type: a.Type, Spec: spec})
		if err != nil {
			return nil
		}
		return t.private.readTerms(l, l.strategy, &a)
	}), nil
}

func answerTerms(
	a *coordinator.AskTerms, read func(protocol.StrategySpec) *constraint.Terms,
) coordinator.TermsAnswered {
	of := func(spec protocol.StrategySpec) *constraint.Terms {
		if _, _, is := builtin(spec.Digest); is || spec.Digest == [32]byte{} {
			return &constraint.Terms{Status: protocol.RequireAbsent}
		}
		return read(spec)
	}
	out := coordinator.TermsAnswered{Ask: a.Ask, Terms: of(a.Spec)}
	if a.Previous != nil {
		out.Previous = of(*a.Previous)
	}
	return out
}

// readTerms returns nil if the terms cannot be had.
func (s *Strategist) readTerms(l *loading, strategy *host.Strategy, a *coordinator.AskTerms) *constraint.Terms {
	in := a.Input
	s.learnExports(l, strategy, in.Type)
	if e := l.exports.Load(); e == exportsUnknown || e == exportsRequire {
		if terms := s.evaluate(l, strategy, in); terms != nil {
			return terms
		}
	}
	switch l.exports.Load() {
	case exportsNoRequire:
		return &constraint.Terms{Status: protocol.RequireAbsent}
	case exportsNoTerms:
		return s.probeGoal(l, strategy, a)
	}
	return nil
}

// learnExports evaluates the terms without nodes, which works even if the real input is too much for a module.
func (s *Strategist) learnExports(l *loading, strategy *host.Strategy, typ string) {
	if l.exports.Load() == exportsUnknown {
		s.evaluate(l, strategy, &pluginapi.Snapshot{Type: typ, Owners: []uint32{pluginapi.NoOwner}})
	}
}

// evaluate calls a module for its terms, and notes what it exports. It returns nil unless some of them bind.
func (s *Strategist) evaluate(l *loading, strategy *host.Strategy, in *pluginapi.Snapshot) *constraint.Terms {
	if _, traps := l.traps.Load(in.Type); traps {
		return s.evaluateInParts(l, strategy, in)
	}
	terms, err := strategy.Terms(s.ctx, withoutCandidates(in))
	if isFault(err) && l.exports.Load() == exportsRequire {
		return s.evaluateInParts(l, strategy, in)
	}
	if err != nil {
		return nil
	}
	if terms == nil {
		l.exports.Store(exportsNoTerms)
		return nil
	}
	binding := constraint.TermsOf(terms.List)
	if !binding.Bind() {
		l.exports.Store(exportsNoRequire)
		return nil
	}
	l.exports.Store(exportsRequire)
	return binding
}

// termsOf returns the terms that go with a decision, or nil.
func (s *Strategist) termsOf(l *loading, strategy *host.Strategy, in *pluginapi.Snapshot) *constraint.Terms {
	if e := l.exports.Load(); e == exportsNoTerms || e == exportsNoRequire {
		return nil
	}
	return s.evaluate(l, strategy, in)
}

const (
	// unmetRequire begins the text by which the goal of a policy of v0.9.0 reports a broken Require.
	unmetRequire = "shards on nodes that Require forbids"
	// goalShards is how many shards that goal examines.
	goalShards = 16_384
	// urgentProbes bounds the calls of a goal for an answer that shards wait for.
	urgentProbes = 8
)

func breaksRequire(goal *pluginapi.Goal) bool {
	return slices.ContainsFunc(goal.Unmet, func(text string) bool { return strings.HasPrefix(text, unmetRequire) })
}

// trialNodes returns the nodes on which a goal is tried, and for which nodes of the input each stands. A node without
// labels comes first, to find a rule that all present nodes meet. In a large cluster, those with the same labels share
// one, unless each is asked for.
func trialNodes(in *pluginapi.Snapshot, each bool) (nodes []pluginapi.Node, groups [][]int) {
	nodes, groups = []pluginapi.Node{{Name: "-", State: pluginapi.StateUp, Weight: 100}}, [][]int{nil}
	index := map[string]int{}
	for n, node := range in.Nodes {
		labels := trialLabels(in, &node, each)
		if index[labels] == 0 {
			index[labels], groups = len(groups), append(groups, nil)
			nodes = append(nodes, OneNode(in.Type, 0, node).Nodes[0])
		}
		groups[index[labels]] = append(groups[index[labels]], n)
	}
	return nodes, groups
}

// trialLabels returns what the nodes that share one of trialNodes have in common.
func trialLabels(in *pluginapi.Snapshot, node *pluginapi.Node, each bool) string {
	if each || len(in.Nodes) < pluginapi.MaxTerms {
		return labelsOf(node)
	}
	return fmt.Sprintf("%q %q %q", node.Zone, node.Roles, node.Tags)
}

// probeGoal finds the Require of a module without terms. Its goal shows one only once it is broken, so it is shown
// replicas of all shards on each of trialNodes in turn. Those that have shown none are not tried again.
func (s *Strategist) probeGoal(l *loading, strategy *host.Strategy, a *coordinator.AskTerms) *constraint.Terms {
	in, shards := a.Input, min(len(a.Input.Owners), goalShards)
	stored, _ := l.probed.Load(in.Type)
	known, _ := stored.(map[string]int)
	probed := map[string]int{} // only the present nodes
	defer l.probed.Store(in.Type, probed)
	nodes, _ := trialNodes(in, a.Replicated)
	nodes = slices.DeleteFunc(nodes, func(node pluginapi.Node) bool {
		labels := trialLabels(in, &node, a.Replicated)
		probed[labels] = known[labels]
		return known[labels] >= shards
	})
	calls := 0
	for group := range slices.Chunk(nodes, 1+protocol.MaxStandbys) {
		if a.Urgent && calls == urgentProbes {
			return &constraint.Terms{Status: protocol.RequireUnknown, Partial: true}
		}
		trial := pluginapi.Snapshot{Type: in.Type, Nodes: slices.Clone(group)}
		slices.SortFunc(trial.Nodes, func(a, b pluginapi.Node) int { return strings.Compare(a.Name, b.Name) })
		for n, column := range []*[]uint32{&trial.Owners, &trial.Standby, &trial.Standby2}[:len(group)] {
			*column = slices.Repeat([]uint32{uint32(n)}, shards)
			trial.Candidates = append(trial.Candidates, n)
		}
		goal, err := strategy.Goal(s.ctx, &trial)
		switch {
		case err != nil && !isFault(err):
			return &constraint.Terms{Status: protocol.RequireUnknown, Partial: calls > 0}
		case err != nil: // another call would end the same way
		case goal == nil:
			return &constraint.Terms{Status: protocol.RequireAbsent}
		case breaksRequire(goal):
			return &constraint.Terms{Status: protocol.RequirePresent}
		}
		calls++
		for n := range group {
			probed[trialLabels(in, &group[n], a.Replicated)] = shards
		}
	}
	return &constraint.Terms{Status: protocol.RequireNotFound}
}
