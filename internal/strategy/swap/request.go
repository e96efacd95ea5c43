package swap

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Request is what somebody wants changed of a type's strategy. What it leaves out stays as it is in force.
type Request struct {
	Type   sharding.TypeName
	Module []byte
	Digest *digest.Digest  // of a module that some node has
	Source string          // for people: builtin:NAME or a file name; empty: the digest
	Config json.RawMessage // a JSON object
	Limits *Limits
	Shadow bool // the strategy runs beside the one in force, without effect
	Force  bool // findings and undeclared metrics only warn, and shards may leave their Require
	// Signatures are of the module, over trust.Message.
	Signatures []trust.Signature
}

// Limits are a strategy's limits; nil keeps the one in force.
type Limits struct {
	Fuel         *uint64 // units of the cost model
	BudgetMillis *int64
	Memory       *uint64 // bytes
	MaxFailures  *uint32
	MovesPerPass *uint32
}

// Swap proposes what a request asks for, and gives the type's strategy once the change is made. It also gives what is
// odd about the strategy, short of a refusal.
func (s *Service) Swap(ctx context.Context, r Request) (Status, []problem.Finding, error) {
	present, err := s.Of(ctx, r.Type)
	if err != nil {
		return Status{}, nil, err
	}
	spec, err := r.apply(present.Spec)
	if err != nil {
		return Status{}, nil, err
	}
	wasm, err := s.moduleOf(ctx, r, present.Spec.Digest)
	if err != nil {
		return Status{}, nil, err
	}
	p := Proposal{Type: r.Type, Spec: spec, Expect: present.Seq, Module: wasm, Signatures: r.Signatures}
	if r.Shadow {
		p.ShadowExpect = &present.ShadowSeq
	}
	odd, err := s.propose(ctx, p, gateOf(present, r.Force), r.Config == nil)
	if err != nil {
		return Status{}, nil, err
	}
	now, err := s.after(ctx, r.Type)
	if now.State == Reverted && now.Seq == present.Seq { // nothing has changed, so the failure is not this request's
		now.State, now.Failure = Active, nil
	}
	return now, odd, err
}

// moduleOf gives the module that a request is about: the one that came with it, the one that it names, or the one in
// force.
func (s *Service) moduleOf(ctx context.Context, r Request, inForce digest.Digest) ([]byte, error) {
	switch {
	case len(r.Module) > 0:
		return r.Module, nil
	case r.Digest != nil:
		return s.registry.Strategy(ctx, *r.Digest)
	case inForce != (digest.Digest{}):
		return s.registry.Strategy(ctx, inForce)
	}
	return nil, &problem.Error{
		Kind: problem.Conflict,
		Detail: fmt.Sprintf("%s has no strategy module: it uses hash allocation, which has no "+
			"configuration or limits", r.Type),
		Hint: fmt.Sprintf("name a strategy: drover strategy swap %s builtin:leastshard", r.Type),
	}
}

// apply gives the strategy in force with what the request changes. The module's digest is the proposal's business.
func (r *Request) apply(spec protocol.StrategySpec) (protocol.StrategySpec, error) {
	if len(r.Module) > 0 || r.Digest != nil {
		spec.Source = r.Source
		if spec.Source == "" && r.Digest != nil {
			spec.Source = SourceOf(r.Digest.String(), *r.Digest)
		}
	}
	if r.Config != nil {
		config, err := snapshotfile.ParseConfig(r.Config)
		if err != nil {
			return spec, &problem.Error{Kind: problem.BadRequest, Detail: "config: " + err.Error()}
		}
		spec.Config = config
	}
	if l := r.Limits; l != nil {
		set(&spec.Fuel, l.Fuel)
		set(&spec.Budget, l.BudgetMillis)
		set(&spec.Memory, l.Memory)
		set(&spec.MaxFailures, l.MaxFailures)
		set(&spec.MovesPass, l.MovesPerPass)
	}
	return spec, nil
}

func set[T any](into *T, from *T) {
	if from != nil {
		*into = *from
	}
}
