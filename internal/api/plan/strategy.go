package plan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Trial is Strategies that can also admit one, as a swap does, and know what their calls have used.
// runner.Trial implements it.
type Trial interface {
	Strategies
	Admit(sharding.TypeName, protocol.StrategySpec) (warnings []host.Finding, err error)
	NearLimit(sharding.TypeName) string
}

// specOf keeps what a change does not name from the active strategy, as drover strategy swap does.
func (s *simulation) specOf(to spec.PlanStrategy) (next protocol.StrategySpec, err error) {
	if err := s.checkType(to.Type); err != nil {
		return next, err
	}
	active, _ := s.State.Strategy(to.Type)
	next = active.Spec
	switch module, _, builtin := strategies.Builtin(strings.TrimPrefix(to.Strategy, "builtin:")); {
	case to.Strategy == "" && to.Config != nil && next.Digest != [32]byte{}:
	case to.Strategy == "shadow" && active.Shadow.On():
		next = active.Shadow.Spec
	case builtin:
		next.Digest, next.Source = digest.Of(module), to.Strategy
	default:
		next.Source = to.Strategy
		next.Digest, err = digest.Parse(to.Strategy)
	}
	if err != nil {
		return next, badRequest(fmt.Sprintf("there is no strategy %.100q for %s", to.Strategy, to.Type),
			"name a module, shadow if the type has one, or builtin:"+strings.Join(strategies.Names(), ", builtin:"))
	}
	if to.Config != nil {
		next.Config, err = snapshotfile.ParseConfig(to.Config)
	}
	if err != nil {
		return next, badRequest("config: "+err.Error(), `write a JSON object such as {"threshold":2}`)
	}
	return next, nil
}

// checkStrategies applies the checks of a swap, in their order: trust, admission, terms and the rehearsal. It
// returns the changes that can be simulated, since an untrusted module is never run.
func (s *simulation) checkStrategies(v *spec.PlanView, changes []spec.PlanStrategy, trial Trial) (
	trusted []spec.PlanStrategy, err error,
) {
	for _, to := range changes {
		next, err := s.specOf(to)
		if err != nil {
			return nil, err
		}
		_, builtin := strategies.NameOf(next.Digest)
		if err := s.from.Types[to.Type].Trust.Judge(next.Digest, builtin, s.from.Signatures); err != nil {
			s.Refusals = append(s.Refusals, coordinator.Answer{Code: coordinator.CodeConflict, Err: err.Error()})
			continue
		}
		warnings, err := trial.Admit(to.Type, next)
		if s.ctx.Err() != nil {
			return nil, s.ctx.Err()
		}
		if err != nil {
			return nil, badRequest(err.Error(), "check it with drover strategy check")
		}
		for _, w := range warnings {
			if w.Rule == host.RuleConfigKey && to.Config != nil {
				v.Notes = append(v.Notes, fmt.Sprintf("the strategy of %s: %s", to.Type, w.Message))
			}
		}
		if err := s.checkTerms(v, to.Type, next, trial); err != nil {
			return nil, err
		}
		s.rehearse(v, to, next)
		trusted = append(trusted, to)
	}
	return trusted, nil
}

// checkTerms compares a policy with its type, and with the rules of the active one.
func (s *simulation) checkTerms(v *spec.PlanView, t sharding.TypeName, next protocol.StrategySpec, trial Trial) error {
	isBuiltin := func(of protocol.StrategySpec) bool {
		_, builtin := strategies.NameOf(of.Digest)
		return builtin || of.Digest == [32]byte{}
	}
	loaded, has := trial.(subjects)
	active, _ := s.State.Strategy(t)
	if !has || isBuiltin(next) && isBuiltin(active.Spec) {
		return nil
	}
	m, err := model.Restore(s.ctx, s.from.Leader, nil)
	if err != nil {
		return err
	}
	m.Elect()
	read := func(of protocol.StrategySpec, in *pluginapi.Snapshot) (d runner.Declared, err error) {
		if isBuiltin(of) {
			return d, nil
		}
		if _, err := trial.Admit(t, of); err != nil {
			return d, err
		}
		return runner.DeclaredBy(s.ctx, loaded.Subject(&coordinator.AskStrategy{Type: t, Spec: of}).Strategy, in)
	}
	entry := config.Type{Name: string(t), Entity: s.from.Types[t].Entity}
	entry.Load.Metrics = s.from.Types[t].Metrics
	warnings, refusals := swap.CheckTerms(m.Machine, entry, next, read)
	for _, w := range warnings {
		v.Notes = append(v.Notes, w.Message)
	}
	for _, why := range refusals {
		s.Refusals = append(s.Refusals, coordinator.Answer{Code: coordinator.CodeConflict, Err: problem.Detail(why)})
	}
	return s.ctx.Err()
}

func (s *simulation) rehearse(v *spec.PlanView, to spec.PlanStrategy, next protocol.StrategySpec) {
	policy := s.State.FindingPolicy(to.Type)
	ctx := s.ctx
	if deadline, has := ctx.Deadline(); has { // the plan itself needs time too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	found, err := Rehearse(ctx, s.from, to.Type, next, s.strategies, Allowed(policy)...)
	p, isProblem := errors.AsType[*problem.Error](err)
	lackedTime := isProblem && p.Kind == problem.Unavailable
	if err != nil && !lackedTime && swap.NeedsRehearsal(policy, next) {
		found = append(found, finding.Finding{Name: finding.Unrehearsed, Detail: problem.Detail(err)})
	} else if err != nil {
		v.Notes = append(v.Notes, fmt.Sprintf("the rehearsal for %s is incomplete: %s", to.Type, problem.Detail(err)))
	}
	if to.Strategy == "shadow" && to.Config == nil && !slices.Contains(Allowed(policy), finding.FailedCall) {
		found = slices.Concat(s.from.Types[to.Type].Shadow, found)
	}
	for _, f := range found {
		if f.Advisory {
			v.Notes = append(v.Notes, fmt.Sprintf("the new strategy of %s has the warning %s", to.Type, f))
			continue
		}
		verdict, effect := spec.PlanDegraded, "has"
		if policy.Enforce {
			verdict, effect = spec.PlanUnsafe, "would be refused for"
		} else if f.Name == finding.FailedCall || f.Name == finding.Unallocated {
			verdict = spec.PlanUnsafe
		}
		(*findings)(&v.Findings).add(verdict, "strategy",
			"the new strategy of %s %s the finding %s", to.Type, effect, f)
	}
}

// Allowed returns the findings that a policy allows.
func Allowed(policy protocol.FindingPolicy) (names []finding.Name) {
	for _, name := range policy.Allow {
		names = append(names, finding.Name(name))
	}
	return names
}
