package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// ModuleSource returns a module that may be the strategy of a type.
type ModuleSource func(context.Context, sharding.TypeName, digest.Digest) ([]byte, error)

// Trial calls strategies for a simulated coordinator. It has its own instances and memos, and records nothing, so the
// cluster's strategies are not affected. It is not safe for concurrent use.
type Trial struct {
	private *Strategist
	module  ModuleSource

	modules  map[key]*host.Strategy // of built-in strategies
	calls    map[callKind]int
	warnings map[sharding.TypeName]string
}

// callKind has what the cost of a call mostly depends on.
type callKind struct {
	key
	typ                              sharding.TypeName
	op                               pluginapi.Op
	nodes, candidates, shards, asked int // asked is a logarithm
}

// NewTrial returns a Trial whose calls end with ctx. The caller must close it. Without a runtime, it can call only
// built-in strategies, and applies no limits.
func NewTrial(ctx context.Context, runtime *host.Runtime, module ModuleSource) *Trial {
	private := New(Config{Runtime: runtime, Logger: slog.New(slog.DiscardHandler)})
	context.AfterFunc(ctx, private.cancel)
	return &Trial{private, module, map[key]*host.Strategy{}, map[callKind]int{}, map[sharding.TypeName]string{}}
}

// NewTrial returns a Trial with this node's runtime and modules.
func (s *Strategist) NewTrial(ctx context.Context) *Trial {
	return NewTrial(ctx, s.cfg.Runtime, s.AllowedModule)
}

// AllowedModule is the ModuleSource of this node.
func (s *Strategist) AllowedModule(ctx context.Context, t sharding.TypeName, d digest.Digest) ([]byte, error) {
	if err := s.allowed(t, d); err != nil {
		return nil, err
	}
	return s.module(ctx, d)
}

// Close releases the strategies.
func (t *Trial) Close() error {
	err := t.private.Close()
	for _, module := range t.modules {
		err = errors.Join(err, module.Close(context.Background()))
	}
	return err
}

// NearLimit describes the first call for a type that has nearly used up its fuel or memory, or returns "".
func (t *Trial) NearLimit(typ sharding.TypeName) string { return t.warnings[typ] }

// ResetMemos starts another simulation.
func (t *Trial) ResetMemos() { clear(t.private.memos) }

// Call makes one call. A failure of the strategy is part of the reply. The error says that it cannot be loaded.
func (t *Trial) Call(a coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	s := t.private
	l, err := t.loaded(&a)
	if err != nil {
		return coordinator.StrategyAnswered{}, err
	}
	sampled := t.isSampled(&a)
	strategy, err := t.formOf(l, &a, sampled)
	if err != nil {
		return coordinator.StrategyAnswered{}, err
	}
	memo := s.memoOf(&a)
	a.Input = memo.addTo(a.Input)
	d := s.decide(strategy, &a)
	if errors.Is(d.Err, host.ErrBudget) { // a pause of this machine should not change the result
		d = s.decide(strategy, &a)
	}
	for _, c := range d.Calls() {
		t.warnings[a.Type] = cmp.Or(t.warnings[a.Type], nearLimit(&a, c))
	}
	_, isBuiltin := strategies.NameOf(a.Spec.Digest)
	if sampled && !isBuiltin && d.Err == nil {
		d.Err = strategy.CheckReads(s.ctx, a.Op, a.Input, a.Shards)
	}
	memo.update(a.Op, &d)
	return coordinator.StrategyAnswered{
		Ask: a.Ask, Homes: d.Homes, Plan: d.Plan, Failure: s.failureFor(l, strategy, a.Input, d.Err),
		Terms: s.termsOf(l, strategy, a.Input), MostShards: offerOf(strategy),
	}, nil
}

// isSampled counts a call, and reports whether it is the first, second, fourth and so on of its kind.
func (t *Trial) isSampled(a *coordinator.AskStrategy) bool {
	in, asked := a.Input, bits.Len(uint(len(a.Shards)))
	kind := callKind{keyOf(a.Spec), a.Type, a.Op, len(in.Nodes), len(in.Candidates), len(in.Owners), asked}
	t.calls[kind]++
	return bits.OnesCount(uint(t.calls[kind])) == 1
}

// formOf returns the form of a strategy that makes a call. The native form of a built-in one is much faster, but has
// no limits. So its module makes the sampled calls, and all once one was near a limit.
func (t *Trial) formOf(l *loading, a *coordinator.AskStrategy, sampled bool) (*host.Strategy, error) {
	key := keyOf(a.Spec)
	_, isBuiltin := strategies.NameOf(key.digest)
	if !isBuiltin || t.private.cfg.Runtime == nil {
		return l.strategy, nil
	}
	if !sampled && t.warnings[a.Type] == "" {
		return l.strategy, nil
	}
	if t.modules[key] == nil {
		module, err := t.loadModule(a)
		if err != nil {
			return nil, fmt.Errorf("strategy %s of %s: %w", a.Spec.Source, a.Type, err)
		}
		t.modules[key] = module
	}
	return t.modules[key], nil
}

// Admit loads a strategy with its configuration and limits, and returns the warnings about it.
func (t *Trial) Admit(typ sharding.TypeName, spec protocol.StrategySpec) ([]host.Finding, error) {
	l, err := t.loaded(&coordinator.AskStrategy{Type: typ, Spec: spec})
	if err != nil {
		return nil, err
	}
	_, warnings := l.strategy.Inspect(t.private.ctx)
	return warnings, nil
}

func (t *Trial) loaded(a *coordinator.AskStrategy) (*loading, error) {
	key := keyOf(a.Spec)
	if t.private.loaded[key] == nil {
		strategy, err := t.load(a)
		if err != nil {
			return nil, fmt.Errorf("strategy %s of %s: %w", a.Spec.Source, a.Type, err)
		}
		described, _ := strategy.Describe(t.private.ctx) // it need not have a description
		t.private.loaded[key] = &loading{strategy: strategy, ignoresCapacity: described.IgnoresCapacity}
	}
	return t.private.loaded[key], nil
}

// load returns the native form of a built-in strategy, and the module of any other.
func (t *Trial) load(a *coordinator.AskStrategy) (*host.Strategy, error) {
	if name, native, ok := builtin(a.Spec.Digest); ok {
		return host.NewNative("native:"+name, native, pluginapi.Config(a.Spec.Config))
	}
	return t.loadModule(a)
}

// loadModule loads a strategy from this program, or else from the ModuleSource.
func (t *Trial) loadModule(a *coordinator.AskStrategy) (*host.Strategy, error) {
	if wasm, ok := strategies.Module(a.Spec.Digest); ok {
		return t.private.load(t.private.ctx, wasm, a.Spec)
	}
	wasm, err := t.module(t.private.ctx, a.Type, a.Spec.Digest)
	if err != nil {
		return nil, err
	}
	return t.private.load(t.private.ctx, wasm, a.Spec)
}
