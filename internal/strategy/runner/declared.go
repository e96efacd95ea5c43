package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Declared is what a policy asks of its type, as the checks before a change of strategy need it. It is empty for any
// other strategy.
type Declared struct {
	constraint.Terms
	Metrics []string // that its limits and balances name
	// ByNumber is the label of the first term that selects or groups shards by their numbers, or "".
	ByNumber string
}

// ErrSlowGoal says that a module exports no terms, and that its goal has timed out. It comes with host.ErrBudget.
var ErrSlowGoal = errors.New("its goal is too slow")

// Declared loads a strategy that this node may run, and returns DeclaredBy of it.
func (s *Strategist) Declared(
	ctx context.Context, t sharding.TypeName, spec protocol.StrategySpec, in *pluginapi.Snapshot,
) (Declared, error) {
	if _, _, isBuiltin := builtin(spec.Digest); isBuiltin || spec.Digest == [32]byte{} {
		return Declared{}, nil
	}
	s.mu.Lock()
	l := s.start(spec)
	s.mu.Unlock()
	defer s.release(l)
	select {
	case <-l.done:
	case <-ctx.Done():
		return Declared{}, ctx.Err()
	}
	if l.err != nil {
		return Declared{}, fmt.Errorf("strategy %s of %s: %w", spec.Source, t, l.err)
	}
	return DeclaredBy(ctx, l.strategy, in)
}

// DeclaredBy evaluates a policy for the nodes and shards of a snapshot.
func DeclaredBy(ctx context.Context, strategy *host.Strategy, in *pluginapi.Snapshot) (d Declared, err error) {
	if len(in.Nodes) == 0 {
		in = OneNode(in.Type, len(in.Owners), pluginapi.Node{})
	}
	terms, err := retryTimeouts(func() (*pluginapi.Terms, error) { return strategy.Terms(ctx, withoutCandidates(in)) })
	if err != nil {
		return d, err
	}
	if terms == nil {
		d.Require, err = requireOfGoal(ctx, strategy, in)
		if goalSelects(ctx, strategy, in) {
			d.ByNumber = "goal"
		}
		return d, cmp.Or(err, ctx.Err())
	}
	d.Terms = *constraint.TermsOf(terms.List)
	before := map[pluginapi.TermKind]int{}
	for _, term := range terms.List {
		if term.Shards != nil || term.Groups != nil {
			d.ByNumber = cmp.Or(d.ByNumber, term.Kind.Label(term.Name, before[term.Kind]))
		}
		before[term.Kind]++
		hasLoad := term.Kind == pluginapi.TermLimit || term.Kind == pluginapi.TermBalance
		isMetric := hasLoad && term.Of != "" && !strings.HasPrefix(term.Of, "#")
		if isMetric && !slices.Contains(d.Metrics, term.Of) {
			d.Metrics = append(d.Metrics, term.Of)
		}
	}
	return d, nil
}

// OneNode returns a cluster in which a node with the labels of like owns all shards.
func OneNode(typ string, shards int, like pluginapi.Node) *pluginapi.Snapshot {
	node := pluginapi.Node{
		Name: like.Name, Zone: like.Zone, Roles: like.Roles, Tags: like.Tags, Weight: like.Weight,
		State: pluginapi.StateUp,
	}
	if node.Name == "" {
		node.Name, node.Weight = "unlabelled", 100
	}
	return &pluginapi.Snapshot{
		Type: typ, Nodes: []pluginapi.Node{node}, Candidates: []int{0}, Owners: make([]uint32, shards),
	}
}

// retryTimeouts makes a call up to three times, because a busy machine causes timeouts.
func retryTimeouts[T any](call func() (T, error)) (result T, err error) {
	for range 3 {
		result, err = call()
		if !errors.Is(err, host.ErrBudget) {
			break
		}
	}
	return result, err
}

// requireOfGoal derives the rules of a policy built with v0.9.0, which exports no terms. Its goal shows a Require only
// once that is broken, so each trial puts the shards that it examines on one of trialNodes.
func requireOfGoal(
	ctx context.Context, strategy *host.Strategy, in *pluginapi.Snapshot,
) (rules []pluginapi.Term, _ error) {
	nodes, groups := trialNodes(in, false)
	for k, group := range groups[:min(len(groups), pluginapi.MaxTerms)] {
		trial := OneNode(in.Type, min(len(in.Owners), goalShards), nodes[k])
		goal, err := retryTimeouts(func() (*pluginapi.Goal, error) { return strategy.Goal(ctx, trial) })
		if errors.Is(err, host.ErrBudget) {
			return nil, fmt.Errorf("%w: %w", ErrSlowGoal, err)
		}
		if err != nil || goal == nil { // the rehearsal reports a goal that fails
			break
		}
		if !breaksRequire(goal) {
			continue
		}
		rule := pluginapi.Term{
			Kind: pluginapi.TermRequire, Nodes: slices.Repeat([]uint64{1}, len(in.Nodes)),
			Shards: make([]byte, (len(in.Owners)+7)/8),
		}
		for _, n := range group {
			rule.Nodes[n] = 0
		}
		for _, shard := range goal.Unplaceable {
			rule.Shards[shard/8] |= 1 << (shard % 8)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// goalSelects reports whether a policy built with v0.9.0 has a term for only some shards. Its goal then omits its loads
// once there are over goalShards shards. One that fails at that size counts as selecting.
func goalSelects(ctx context.Context, strategy *host.Strategy, in *pluginapi.Snapshot) bool {
	statesLoads := func(shards int) bool {
		trial := OneNode(in.Type, shards, pluginapi.Node{})
		goal, err := retryTimeouts(func() (*pluginapi.Goal, error) { return strategy.Goal(ctx, trial) })
		return err == nil && goal != nil && len(goal.Loads) > 0
	}
	return statesLoads(1) && !statesLoads(goalShards+1)
}
