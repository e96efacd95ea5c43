package swap

import (
	"context"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Export implements backup.Strategies, as do the following.
func (s *Service) Export(ctx context.Context, t sharding.TypeName, spec protocol.StrategySpec) (
	[]byte, []trust.Signature, error,
) {
	if _, builtin := strategies.Module(spec.Digest); builtin {
		return nil, nil, nil
	}
	_ = s.registry.CheckStrategy(ctx, t, spec.Digest) // only to fetch a signature that this node lacks
	wasm, err := s.registry.Strategy(ctx, spec.Digest)
	return wasm, s.registry.Store().Signatures(spec.Digest), err
}

// Active returns the strategy of a type.
func (s *Service) Active(ctx context.Context, t sharding.TypeName) (protocol.StrategySpec, error) {
	present, err := s.Of(ctx, t)
	return present.Spec, err
}

// Restore activates the strategy of a backup. Findings do not refuse it, since they are about a cluster without data.
func (s *Service) Restore(
	ctx context.Context, t sharding.TypeName, spec protocol.StrategySpec, wasm []byte, signatures []trust.Signature,
) error {
	present, err := s.Of(ctx, t)
	if err == nil && len(wasm) == 0 {
		wasm, spec.Digest, err = s.omittedModule(ctx, spec.Digest)
	}
	if err != nil {
		return err
	}
	p := Proposal{Type: t, Spec: spec, Expect: present.Seq, Module: wasm, Signatures: signatures, Restores: true}
	_, err = s.propose(ctx, p, gateOf(present, true), false)
	return err
}

// omittedModule returns a module that a backup names but lacks. A backup omits the built-in modules of the release
// that wrote it. If no node has such a module, this release's takes its place, as after an upgrade.
func (s *Service) omittedModule(ctx context.Context, d digest.Digest) ([]byte, digest.Digest, error) {
	wasm, err := s.registry.Strategy(ctx, d)
	name, builtin := strategies.NameOf(d)
	if err == nil || !builtin {
		return wasm, d, err
	}
	s.log.Warn("no node has the backup's build of a built-in strategy; restoring this release's",
		"strategy", builtinPrefix+name, "digest", d)
	wasm, _, _ = strategies.Builtin(name)
	return wasm, digest.Of(wasm), nil
}
