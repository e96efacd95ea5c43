package swap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A change is checked against the terms of the old and the new policy. The node that proposes it checks the metrics,
// which only files declare. The leader checks Require, since it knows the nodes and the standbys.

// ruleRequire names the warning about rules that could not be compared.
const ruleRequire = "require"

// RequireWithStandbys refuses a policy with Require for a type with standbys.
func RequireWithStandbys(t sharding.TypeName) *problem.Error {
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("the policy has a Require, and %s has standbys, so a node that it forbids would hold the "+
			"data of its shards", t),
		Hint: "state the rule in the type's require instead, which binds standbys too; or make it a Prefer; or set " +
			"standby = 0",
	}
}

// UndeclaredMetrics refuses a policy that names a metric which its type lacks. It returns nil otherwise.
func UndeclaredMetrics(entry config.Type, d runner.Declared) *problem.Error {
	var missing, all []string
	for _, name := range entry.Load.Metrics {
		all = append(all, strconv.Quote(name))
	}
	for _, name := range d.Metrics {
		measured := entry.Entity == config.EntityProxy &&
			(name == pluginapi.MetricConnections || name == pluginapi.MetricSent)
		if !measured && !slices.Contains(entry.Load.Metrics, name) {
			missing = append(missing, problem.Quote(name))
		}
	}
	if missing == nil {
		return nil
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("the policy limits or balances %s, which %s does not declare as a metric",
			strings.Join(missing, " and "), entry.Name),
		Hint: fmt.Sprintf("correct the name, or write load.metrics = [%s] in the [[type]] on all nodes and restart "+
			"them; docs/services/load.md says how to report a metric", strings.Join(append(all, missing...), ", ")),
	}
}

// Alone returns the input on which a policy is evaluated without a cluster: this node, with all shards.
func Alone(c *config.Config, entry config.Type) *pluginapi.Snapshot {
	node := pluginapi.Node{Name: c.Name, Zone: c.Zone, Roles: c.Roles, Weight: max(uint64(c.Capacity), 1)}
	for key, value := range c.Tags { // unordered: SortTags follows
		node.Tags = append(node.Tags, pluginapi.Tag{Key: key, Value: value})
	}
	pluginapi.SortTags(node.Tags)
	return runner.OneNode(entry.Name, entry.Shards, node)
}

// policyKey is all that the terms of a type's strategy depend on.
type policyKey struct {
	typ    sharding.TypeName
	digest [32]byte
	config string
}

// sameTerms reports whether two strategies differ at most in their limits.
func sameTerms(a, b protocol.StrategySpec) bool {
	return a.Digest == b.Digest && bytes.Equal(a.Config, b.Config)
}

// checkMetrics refuses a policy whose metrics this node's file does not declare. A forced change gets a warning.
func (s *Service) checkMetrics(ctx context.Context, g *gate, next protocol.StrategySpec) ([]problem.Finding, error) {
	entry, filed := s.cfg.File.Type(string(g.typ))
	if !filed || sameTerms(g.active, next) {
		return nil, nil
	}
	d, err := s.Strategist.Declared(ctx, g.typ, next, Alone(s.cfg.File, entry))
	if isTimeout(err) && !g.force {
		return nil, termsTimedOut(next)
	}
	refusal := UndeclaredMetrics(entry, d) // the rehearsal reports a policy that fails
	switch {
	case refusal == nil:
		return nil, nil
	case !g.force:
		return nil, refusal
	}
	s.noteUndeclared(g.typ, next, refusal)
	return []problem.Finding{{
		Rule: string(finding.UnknownMetric), Severity: string(host.SeverityWarning), Message: refusal.Detail,
		Fix: refusal.Hint,
	}}, nil
}

// noteUndeclared has the status report a policy's missing metrics while it is active.
func (s *Service) noteUndeclared(t sharding.TypeName, spec protocol.StrategySpec, why *problem.Error) {
	s.undeclared.Store(policyKey{t, spec.Digest, string(spec.Config)}, why.Detail+"; "+why.Hint)
}

// addUndeclared adds that finding. Both the leader and the node that asks it do so, each by its own file.
func (s *Service) addUndeclared(one *Status) {
	text, lacks := s.undeclared.Load(policyKey{one.Type, one.Spec.Digest, string(one.Spec.Config)})
	isKnown := func(f finding.Finding) bool { return f.Name == finding.UnknownMetric }
	if lacks && !slices.ContainsFunc(one.Findings, isKnown) {
		one.Findings = append(one.Findings, finding.Finding{Name: finding.UnknownMetric, Detail: text.(string)})
	}
}

func isTimeout(err error) bool {
	return errors.Is(err, host.ErrBudget) || errors.Is(err, context.DeadlineExceeded)
}

func termsTimedOut(spec protocol.StrategySpec) error {
	return timedOutError{&problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("strategy %s did not state its terms in time, so the change was not judged", spec.Source),
		Hint:   "the old strategy stays active; try again when the node is less busy, or raise the budget",
	}}
}

// ruleCheck is the leader's check of one change against Require.
type ruleCheck struct {
	typ   sharding.TypeName
	force bool // shards may leave their rules
	// returns is set for a rollback. Standbys do not refuse it, because they have the data already.
	returns bool
	// restores is set for the strategy of a backup. Only standbys that the type has by now refuse it.
	restores bool

	warnings []problem.Finding // the result
}

// checkRules refuses a change that takes shards out of their rules, or brings a Require to a type with standbys. The
// module of next has been admitted and stored.
func (s *Service) checkRules(ctx context.Context, c *ruleCheck, next protocol.StrategySpec) error {
	var active protocol.StrategySpec
	var in *pluginapi.Snapshot
	var standbys, byDefault bool
	s.raft.View(func(m *coordinator.Machine) {
		if t := m.State().Type(c.typ); t != nil {
			active, in = t.StrategySpec(), m.StrategyInput(c.typ)
			standbys, byDefault = t.HasReplicas() && t.StandbysWanted() > 0, leavesStandbys(m.State(), c.typ)
		}
	})
	mayHaveStandbys := (standbys || byDefault && !c.restores) && !c.returns
	if in == nil || sameTerms(active, next) || c.force && !mayHaveStandbys {
		return nil
	}
	var before runner.Declared
	var unread error
	if refused := s.registry.Refusal(c.typ, active.Digest); refused != nil {
		unread = refused
	} else {
		before, unread = s.Strategist.Declared(ctx, c.typ, active, in)
	}
	var after runner.Declared // a policy that fails has no rules, and the rehearsal reports it
	if mayHaveStandbys || len(before.Require) > 0 {
		var err error
		after, err = s.Strategist.Declared(ctx, c.typ, next, in)
		if isTimeout(err) {
			return termsTimedOut(next)
		}
	}
	// The default adds no standbys to a type that already has a Require.
	if mayHaveStandbys && len(after.Require) > 0 && (standbys || len(before.Require) == 0) {
		why := RequireWithStandbys(c.typ)
		if c.restores {
			why.Hint = fmt.Sprintf("restore into a new cluster whose files have standby = 0 for %s", c.typ)
		}
		return why
	}
	if _, builtin := s.cfg.BuiltinName(active.Digest); c.force || builtin || active.Digest == [32]byte{} {
		return nil
	}
	if unread != nil {
		return c.uncompared(active, unread)
	}
	shards, node := before.Freed(after, in)
	if len(shards) == 0 {
		return nil
	}
	how := "has no Require for them"
	if node != "" {
		how = "permits " + node + ", for example"
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("%s of %s would leave the Require of %s, because %s %s: %s",
			scheduler.Count(len(shards), "shard"), c.typ, active.Source, next.Source, how, shardRanges(shards)),
		Hint: c.forceHint(),
	}
}

func (c *ruleCheck) forceHint() string {
	command := fmt.Sprintf("swap %s MODULE --force, or promote %[1]s --force for a shadow", c.typ)
	if c.returns {
		command = fmt.Sprintf("rollback %s --force", c.typ)
	}
	return "the old strategy stays active; if this is intended, run drover strategy " + command
}

// uncompared handles an active strategy that does not state its terms. One that fails to may well have rules. One that
// is missing or not trusted is not run, and replacing it is the documented repair.
func (c *ruleCheck) uncompared(active protocol.StrategySpec, cause error) error {
	text := fmt.Sprintf("cannot tell whether shards of %s would leave a Require of %s: %s", c.typ, active.Source,
		bounded(problem.Detail(cause)))
	if _, failed := errors.AsType[*host.CallError](cause); failed || isTimeout(cause) {
		return &problem.Error{Kind: problem.RefusedStrategy, Detail: text, Hint: c.forceHint()}
	}
	c.warnings = append(c.warnings, problem.Finding{
		Rule: ruleRequire, Severity: string(host.SeverityWarning), Message: text,
		Fix: "if it had a Require, check that the new strategy has it too",
	})
	return nil
}

// leavesStandbys reports whether a host leaves standby to the default, which grows with the number of hosts.
func leavesStandbys(s *metadata.State, t sharding.TypeName) bool {
	return slices.ContainsFunc(s.Slots(), func(n uint32) bool {
		_, reg := s.Registered(s.MemberAt(n))
		g := reg.Region(t)
		return g != nil && g.Hosts && g.DefaultStandby
	})
}

// shardRanges formats ascending shards, such as "0-3, 7". It names at most 20 ranges.
func shardRanges(shards []uint32) string {
	var ranges []string
	for len(shards) > 0 && len(ranges) < 20 {
		n := 1
		for n < len(shards) && shards[n] == shards[n-1]+1 {
			n++
		}
		text := fmt.Sprint(shards[0])
		if n > 1 {
			text += fmt.Sprint("-", shards[n-1])
		}
		ranges, shards = append(ranges, text), shards[n:]
	}
	if len(shards) > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(ranges, ", "), len(shards))
	}
	return strings.Join(ranges, ", ")
}
