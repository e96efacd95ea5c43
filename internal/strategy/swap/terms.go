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
// which only files declare. The leader checks Require and hard limits, since it knows the nodes and the standbys.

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

// SelectsByNumber refuses a policy for a named type, whose numbers mean nothing, if a term depends on them. It returns
// nil otherwise.
func SelectsByNumber(t sharding.TypeName, named bool, d runner.Declared) *problem.Error {
	if !named || d.ByNumber == "" {
		return nil
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("the policy's %s selects or groups shards by number, but %s has names, and a name may "+
			"get any number", d.ByNumber, t),
		Hint: fmt.Sprintf("let the term apply to all shards, and give names their own require: "+
			"drover shard put %s NAME --require SELECTOR", t),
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
	keys := fmt.Sprintf("load.metrics = [%s]", strings.Join(append(all, missing...), ", "))
	if entry.Entity != config.EntityWorker && entry.Load.URL == "" {
		keys += " and a load.url"
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("the policy limits or balances %s, which %s does not declare as a metric",
			strings.Join(missing, " and "), entry.Name),
		Hint: fmt.Sprintf("correct the name, or write %s in the [[type]] on all nodes and restart them; "+
			"docs/services/load.md says how to report a metric", keys),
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
	entry, filed := s.reloaded.Load().Type(string(g.typ))
	if !filed || sameTerms(g.active, next) {
		return nil, nil
	}
	d, err := s.Strategist.Declared(ctx, g.typ, next, Alone(s.cfg.File, entry))
	if isTimeout(err) && !g.force {
		return nil, termsTimedOut(next)
	}
	if why := SelectsByNumber(g.typ, entry.Worker.Named, d); why != nil { // before a rehearsal blames something else
		return nil, why
	}
	refusal := UndeclaredMetrics(entry, d) // the rehearsal reports a policy that fails
	switch {
	case refusal == nil:
		return nil, nil
	case !g.force:
		if g.refusesRequire && len(d.Require) > 0 { // the leader would say so only after the nodes' restart
			also := RequireWithStandbys(g.typ)
			refusal.Detail += "; also, " + also.Detail
			refusal.Hint += ". For the Require, " + also.Hint
		}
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

func termsTimedOut(spec protocol.StrategySpec) timedOutError {
	return timedOutError{&problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("strategy %s did not state its terms in time, so the change was not judged", spec.Source),
		Hint:   "the old strategy stays active; try again when the node is less busy, or raise the budget",
	}}
}

// ruleCheck is the leader's check of one change against the binding terms.
type ruleCheck struct {
	typ   sharding.TypeName
	force bool // shards may leave their rules and hard limits
	// returns is set for a rollback. Standbys do not refuse it, because they have the data already.
	returns bool
	// promotes is set for a promotion.
	promotes bool
	// restores is set for the strategy of a backup. Only standbys that the type has by now refuse it.
	restores bool
	// shadows is set for a shadow. It decides nothing, so only what no promotion could pass refuses it.
	shadows bool

	warnings []problem.Finding // the result
}

// TermsReader evaluates a strategy for the nodes and shards of a snapshot.
type TermsReader func(protocol.StrategySpec, *pluginapi.Snapshot) (runner.Declared, error)

// ruleInput is what the check needs of the leader's state.
type ruleInput struct {
	active              protocol.StrategySpec
	in                  *pluginapi.Snapshot
	standbys, byDefault bool
	maxNames            int // 0 unless the type is named
}

func ruleInputOf(m *coordinator.Machine, name sharding.TypeName) ruleInput {
	t := m.State().Type(name)
	if t == nil {
		return ruleInput{}
	}
	state := ruleInput{t.StrategySpec(), m.StrategyInput(name), hasStandbys(t), leavesStandbys(m.State(), name), 0}
	if t.Named() {
		state.maxNames = int(t.WorkerSettings().MaxNames)
	}
	return state
}

func hasStandbys(t *metadata.Type) bool { return t.HasReplicas() && t.StandbysWanted() > 0 }

// refusesRequire reports whether standbys are sure to refuse a policy with a Require.
func refusesRequire(s *metadata.State, name sharding.TypeName) bool {
	t := s.Type(name)
	return hasStandbys(t) || leavesStandbys(s, name) && !t.PolicyRequire().Possible()
}

// CheckTerms returns the warnings and the refusals that a swap without force gets for the terms of its policies. entry
// is the type in the leader's file, or has no Entity if that is unknown.
func CheckTerms(
	m *coordinator.Machine, entry config.Type, next protocol.StrategySpec, read TermsReader,
) (warnings []problem.Finding, refusals []error) {
	c := &ruleCheck{typ: sharding.TypeName(entry.Name)}
	state := ruleInputOf(m, c.typ)
	if state.in == nil || sameTerms(state.active, next) {
		return nil, nil
	}
	d, _ := read(next, state.in) // the rehearsal reports a policy that fails
	if lack := UndeclaredMetrics(entry, d); lack != nil && entry.Entity != "" {
		refusals = append(refusals, lack)
	}
	if err := c.run(state, next, read); err != nil {
		refusals = append(refusals, err)
	}
	return c.warnings, refusals
}

// checkRules runs the check on the leader. The module of next has been admitted and stored.
func (s *Service) checkRules(ctx context.Context, c *ruleCheck, next protocol.StrategySpec) error {
	var state ruleInput
	s.raft.View(func(m *coordinator.Machine) { state = ruleInputOf(m, c.typ) })
	return c.run(state, next, func(spec protocol.StrategySpec, in *pluginapi.Snapshot) (runner.Declared, error) {
		if _, builtin := s.cfg.BuiltinName(spec.Digest); builtin || spec.Digest == [32]byte{} {
			return runner.Declared{}, nil
		}
		if refused := s.registry.Refusal(c.typ, spec.Digest); refused != nil {
			return runner.Declared{}, refused
		}
		return s.Strategist.Declared(ctx, c.typ, spec, in)
	})
}

// run refuses a change that takes shards out of their rules, loosens a hard limit, or brings a Require to a type with
// standbys, or a term for some numbers to a named type.
func (c *ruleCheck) run(state ruleInput, next protocol.StrategySpec, read TermsReader) error {
	active, in, standbys, byDefault := state.active, state.in, state.standbys, state.byDefault
	if state.maxNames > 0 && !sameTerms(active, next) {
		// With all numbers, since a term may select only those that the list has yet to reach.
		d, err := read(next, runner.OneNode(string(c.typ), state.maxNames, pluginapi.Node{}))
		if isTimeout(err) && !c.force {
			return termsTimedOut(next)
		}
		if why := SelectsByNumber(c.typ, true, d); why != nil {
			return why
		}
	}
	mayHaveStandbys := (standbys || byDefault && !c.restores) && !c.returns
	if in == nil || c.shadows || sameTerms(active, next) || c.force && !mayHaveStandbys {
		return nil
	}
	before, unread := read(active, in)
	var after runner.Declared // a policy that fails has no rules, and the rehearsal reports it
	if mayHaveStandbys || before.Bind() {
		var err error
		after, err = read(next, in)
		if isTimeout(err) {
			return c.timedOut(next, err)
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
	if c.force {
		return nil
	}
	if unread != nil {
		return c.uncompared(active, next, unread)
	}
	if err := c.compareLimits(active, next, before, after, in); err != nil {
		return err
	}
	if len(before.Require) == 0 {
		return nil
	}
	if err := c.compare(active, next, before, after, in); err != nil {
		return err
	}
	if err := c.compareAbsent(active, next, in, read); err != nil {
		return err
	}
	c.warnings = append(c.warnings, problem.Finding{
		Rule: ruleRequire, Severity: string(host.SeverityWarning),
		Message: fmt.Sprintf("the old and the new Require were compared only on the %s that %s has now, and on "+
			"unknown labels", scheduler.Count(len(in.Nodes), "node"), c.typ),
		Fix: "if you have changed a Require, check it for nodes that are down or will join",
	})
	return nil
}

// timedOut handles a new strategy that has not stated its terms in time. Force passes one that has only a goal, which
// rarely hides a Require. A restore does not, since its rows would reach the standbys at once.
func (c *ruleCheck) timedOut(next protocol.StrategySpec, cause error) error {
	refusal := termsTimedOut(next)
	switch {
	case c.restores:
		refusal.problem.Hint = fmt.Sprintf("restore again when the node is less busy, or first activate the strategy "+
			"with more time: drover strategy swap %s MODULE --budget DURATION", c.typ)
	case c.force && errors.Is(cause, runner.ErrSlowGoal):
		c.warnings = append(c.warnings, problem.Finding{
			Rule: ruleRequire, Severity: string(host.SeverityWarning),
			Message: fmt.Sprintf("the goal of %s has timed out, so it may have a Require, which would not bind the "+
				"standbys of %s", next.Source, c.typ),
			Fix: "raise its budget, so that the leader can find out",
		})
		return nil
	}
	return refusal
}

// compareAbsent compares the rules on two nodes that could join: one without labels, and one with all present tags,
// but unknown values. A policy that fails for such a node is not held to it.
func (c *ruleCheck) compareAbsent(active, next protocol.StrategySpec, in *pluginapi.Snapshot, read TermsReader) error {
	const unknown = "unknown"
	other := pluginapi.Node{Name: unknown, Zone: unknown, Weight: 100}
	seen := map[string]bool{}
	for _, n := range in.Nodes {
		for _, tag := range n.Tags {
			if !seen[tag.Key] {
				seen[tag.Key], other.Tags = true, append(other.Tags, pluginapi.Tag{Key: tag.Key, Value: unknown})
			}
		}
	}
	pluginapi.SortTags(other.Tags)
	names := []string{"a node without labels", "a node with other values for its zone and tags"}
	for k, node := range []pluginapi.Node{{}, other} {
		one := runner.OneNode(in.Type, len(in.Owners), node)
		before, errBefore := read(active, one)
		after, errAfter := read(next, one)
		opened := before.Freed(&after.Terms, one).Node
		if errBefore != nil || errAfter != nil || opened == "" {
			continue // a goal of v0.9.0 shows no rule that this node meets, so a missing one proves nothing here
		}
		one.Nodes[0].Name = names[k]
		if err := c.compare(active, next, before, after, one); err != nil {
			return err
		}
	}
	return nil
}

// compareLimits refuses a change that drops a hard limit, or raises it for one of the present nodes.
func (c *ruleCheck) compareLimits(
	active, next protocol.StrategySpec, before, after runner.Declared, in *pluginapi.Snapshot,
) error {
	if len(in.Nodes) == 0 { // both were evaluated for this node instead
		in = runner.OneNode(in.Type, len(in.Owners), pluginapi.Node{})
	}
	limit := before.Freed(&after.Terms, in).Limit
	if limit == "" {
		return nil
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf("%s drops or loosens the hard %s of %s, so the shards of %s could exceed it",
			next.Source, limit, active.Source, c.typ),
		Hint: c.forceHint(next),
	}
}

// compare refuses a change that releases shards from their rules on the nodes of a snapshot.
func (c *ruleCheck) compare(
	active, next protocol.StrategySpec, before, after runner.Declared, in *pluginapi.Snapshot,
) error {
	freed := before.Freed(&after.Terms, in)
	shards, node := freed.Shards, freed.Node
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
		Hint: c.forceHint(next),
	}
}

func (c *ruleCheck) forceHint(next protocol.StrategySpec) string {
	command := fmt.Sprintf("swap %s %s --force, with any other flags as before", c.typ, next.Source)
	if c.promotes {
		command = fmt.Sprintf("promote %s --force", c.typ)
	}
	if c.returns {
		command = fmt.Sprintf("rollback %s --force", c.typ)
	}
	return "the old strategy stays active; if this is intended, run drover strategy " + command
}

// uncompared handles an active strategy that does not state its terms. One that fails to may well have rules. One that
// is missing or not trusted is not run, and replacing it is the documented repair.
func (c *ruleCheck) uncompared(active, next protocol.StrategySpec, cause error) error {
	text := fmt.Sprintf("cannot tell whether shards of %s would leave a Require or a hard limit of %s: %s",
		c.typ, active.Source, bounded(problem.Detail(cause)))
	if _, failed := errors.AsType[*host.CallError](cause); failed || isTimeout(cause) {
		return &problem.Error{Kind: problem.RefusedStrategy, Detail: text, Hint: c.forceHint(next)}
	}
	c.warnings = append(c.warnings, problem.Finding{
		Rule: ruleRequire, Severity: string(host.SeverityWarning), Message: text,
		Fix: "if it had a Require or a hard limit, check that the new strategy has it too",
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
