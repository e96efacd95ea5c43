package swap

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

const (
	// rehearsalTimeout bounds a rehearsal, including the wait for its turn.
	rehearsalTimeout = 10 * time.Second
	// ruleRehearsal names the warning about a rehearsal that did not finish.
	ruleRehearsal = "rehearsal"
)

// Rehearser runs a strategy on a copy of the cluster's state, and returns the findings that the active one does not
// have too. After an error, they are those that it has found so far.
type Rehearser func(
	context.Context, sharding.TypeName, protocol.StrategySpec, protocol.FindingPolicy,
) ([]finding.Finding, error)

// PolicyOf returns what a type's entry in node.toml says about findings. The default of on_finding is not part of it:
// see session.TypeOffer.
func PolicyOf(entry config.Type) protocol.FindingPolicy {
	return protocol.FindingPolicy{
		Enforce: entry.OnFinding == "enforce", Allow: entry.AllowFindings, Stated: entry.OnFinding != "",
	}
}

// gate decides whether a strategy may replace the active one. It runs on the node that proposes the change.
type gate struct {
	typ    sharding.TypeName
	active protocol.StrategySpec
	policy protocol.FindingPolicy
	force  bool
	known  []finding.Finding // before any rehearsal

	refusesRequire bool // as in Status
}

func gateOf(present Status, force bool) *gate {
	g := &gate{typ: present.Type, active: present.Spec, policy: present.Policy, force: force}
	g.refusesRequire = present.RefusesRequire
	g.policy.Enforce = g.policy.Enforce && !force
	return g
}

// pass rehearses a strategy. It returns the findings as warnings, or as a refusal if the type enforces.
func (s *Service) pass(ctx context.Context, g *gate, next protocol.StrategySpec) (list []problem.Finding, err error) {
	list, err = s.checkMetrics(ctx, g, next)
	if err != nil {
		return nil, err
	}
	found, unfinished := s.rehearse(ctx, g, next)
	if len(list) > 0 {
		found = slices.DeleteFunc(found, func(f finding.Finding) bool { return f.Name == finding.UnknownMetric })
	}
	refused := false
	for _, f := range slices.Concat(g.known, found) {
		if !slices.Contains(g.policy.Allow, string(f.Name)) {
			severity := host.SeverityWarning
			if g.policy.Enforce && !f.Advisory {
				severity, refused = host.SeverityError, true
			}
			fix := fmt.Sprintf("correct the strategy or its goal or, if this is intended, add %q to allow_findings",
				f.Name)
			switch f.Name {
			case finding.FailedCall:
				fix = "correct the strategy or, if it has run out of fuel or memory, raise that limit"
			case finding.UnknownMetric:
				fix = "correct the name, or have the type's servers report it: see docs/services/load.md"
			case finding.UnmetRule:
				fix = "add nodes or change the rule; for a guarantee, see docs/operations/placement.md"
			default:
			}
			list = append(list,
				problem.Finding{Rule: string(f.Name), Severity: string(severity), Message: f.Detail, Fix: fix})
		}
	}
	if refused {
		return nil, &problem.Error{
			Kind: problem.RefusedStrategy, Findings: list,
			Detail: fmt.Sprintf(`the strategy has findings, and %s has on_finding = "enforce"`, g.typ),
			Hint: "the old strategy stays active; to activate this one regardless, run drover strategy swap or " +
				"promote with --force, but never-settles or unallocated on the cluster still rolls the change back",
		}
	}
	if unfinished != nil && NeedsRehearsal(g.policy, next) {
		return nil, unrehearsed(g.typ, unfinished)
	}
	if unfinished != nil {
		list = append(list, problem.Finding{
			Rule: ruleRehearsal, Severity: string(host.SeverityWarning),
			Message: "the rehearsal is incomplete: " + problem.Detail(unfinished),
			Fix: fmt.Sprintf("the change takes effect unrehearsed: check it with drover strategy test %s "+
				"--strict, watch drover strategy list for findings, or run drover strategy rollback %s",
				next.Source, g.typ),
		})
	}
	for _, f := range list {
		s.log.Warn("strategy warning: "+f.Message, "type", g.typ, "strategy", next.Source, "rule", f.Rule, "fix", f.Fix)
	}
	return list, nil
}

// NeedsRehearsal reports whether a strategy becomes active only after a complete rehearsal. A built-in one has been
// tested with its release.
func NeedsRehearsal(policy protocol.FindingPolicy, next protocol.StrategySpec) bool {
	_, builtin := strategies.NameOf(next.Digest)
	return policy.Enforce && !builtin && !slices.Contains(policy.Allow, string(finding.Unrehearsed))
}

// timedOutError says that the checks of a change did not finish. It is no verdict on the strategy.
type timedOutError struct{ problem *problem.Error }

func (e timedOutError) Error() string { return e.problem.Error() }
func (e timedOutError) Unwrap() error { return e.problem }

// unrehearsed ends a change whose rehearsal did not finish. If it only lacked time, a file's change is proposed again.
func unrehearsed(t sharding.TypeName, cause error) error {
	otherwise := fmt.Sprintf("check this one with drover strategy test --strict and then use --force or add %q to "+
		"allow_findings", finding.Unrehearsed)
	if kindOf(cause) == problem.Unavailable || isTimeout(cause) {
		return timedOutError{&problem.Error{
			Kind: problem.Unavailable,
			Detail: fmt.Sprintf("the rehearsal for %s found no fault, but is incomplete: %s", t,
				problem.Detail(cause)),
			Hint: "the old strategy stays active; try again when the node is less busy, or " + otherwise,
		}}
	}
	return &problem.Error{
		Kind: problem.RefusedStrategy,
		Detail: fmt.Sprintf(`%s has on_finding = "enforce", and the rehearsal is incomplete: %s`, t,
			problem.Detail(cause)),
		Hint: "the old strategy stays active; " + otherwise,
	}
}

// rehearse skips a change that brings at most another release of a built-in strategy, so an upgrade is never refused.
func (s *Service) rehearse(ctx context.Context, g *gate, next protocol.StrategySpec) ([]finding.Finding, error) {
	differs := metadata.Drifts(next, g.active)
	if sameBuiltin(next, g.active) {
		differs = slices.DeleteFunc(differs, isModule)
	}
	if s.Rehearse == nil || len(differs) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rehearsalTimeout)
	defer cancel()
	return s.Rehearse(ctx, g.typ, next, g.policy)
}

// Findings returns the failed calls of a shadow, which may be nil. Timeouts count only if most calls have failed,
// because a busy leader causes some.
func (s *Shadow) Findings() []finding.Finding {
	if s == nil || s.Failures == 0 || s.Failure == nil ||
		s.Failure.Verdict == host.VerdictBudget.String() && 2*s.Failures <= s.Calls {
		return nil
	}
	return []finding.Finding{{Name: finding.FailedCall, Detail: fmt.Sprintf(
		"%d of its %d calls as a shadow failed, the last with %s: %s", s.Failures, s.Calls, s.Failure.Verdict,
		bounded(string(s.Failure.Detail)))}}
}
