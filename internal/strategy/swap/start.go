package swap

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Start takes the strategy that this node's file names for a type. The node tells it to the leader when it registers,
// and the leader puts it in force only if the type has no strategy yet. Otherwise WatchFiles proposes what has
// changed since the last run. A module's file is judged, admitted and kept here, so that a bad one ends the start and
// not the first decision.
func (s *Service) Start(ctx context.Context, entry config.Type) (protocol.StrategySpec, error) {
	spec, err := s.startSpec(ctx, entry)
	if err != nil {
		return spec, err
	}
	f := &filed{entry: entry, spec: spec, values: valuesOf(entry, spec)}
	s.files.resume(f)
	_, f.first.examined = s.cfg.BuiltinName(spec.Digest)
	if _, isFile := entry.StrategyPath(); isFile && !f.first.examined {
		s.examine(ctx, f)
	}
	s.files.types = append(s.files.types, f)
	s.named.Store(f.typ(), digest.Digest(spec.Digest))
	return spec, nil
}

func (s *Service) startSpec(ctx context.Context, entry config.Type) (protocol.StrategySpec, error) {
	spec, err := specOf(entry)
	if err != nil {
		return spec, err
	}
	t := sharding.TypeName(entry.Name)
	if path, ok := entry.StrategyPath(); ok {
		return s.startFile(ctx, entry, path, spec)
	}
	if name, ok := cutBuiltin(spec.Source); ok {
		s.warnOfBuiltin(entry, name, spec)
	}
	spec.Digest, err = s.digestOf(spec.Source, entry.Digest)
	if err != nil {
		return spec, err
	}
	// A module that the cluster has to have is judged once it is there, with its signatures.
	if refused := s.registry.Refusal(t, spec.Digest); refused != nil && s.modules.Builtin(spec.Digest) {
		return spec, refused
	}
	return spec, nil
}

// startFile takes a strategy whose module is a file.
func (s *Service) startFile(
	ctx context.Context, entry config.Type, path string, spec protocol.StrategySpec,
) (protocol.StrategySpec, error) {
	t := sharding.TypeName(entry.Name)
	wasm, err := readModule(path)
	if err != nil {
		return spec, err
	}
	signatures, err := s.besideModule(t, path)
	if err != nil {
		return spec, err
	}
	if refused := s.registry.Refusal(t, digest.Of(wasm), signatures...); refused != nil {
		return spec, refused
	}
	described, warnings, err := s.Strategist.Admit(ctx, wasm, spec)
	if err != nil {
		return spec, err
	}
	s.warn(t, spec.Source, warnings)
	s.warnOfCapacity(entry, described)
	spec.Digest, err = s.registry.Put(wasm, signatures)
	return spec, err
}

// warnOfBuiltin names settings that a type's built-in strategy passes over: keys of its configuration, which are most
// likely misspelt, and the node's capacity.
func (s *Service) warnOfBuiltin(entry config.Type, builtin string, spec protocol.StrategySpec) {
	native, _ := strategies.Native(builtin)
	if d, ok := native.(pluginapi.Describer); ok {
		s.warn(sharding.TypeName(entry.Name), spec.Source, host.UnknownKeys(d.Describe(), spec.Config))
		s.warnOfCapacity(entry, d.Describe())
	}
}

// warnOfCapacity warns if this node has a capacity that the type's strategy ignores.
func (s *Service) warnOfCapacity(entry config.Type, d pluginapi.Description) {
	if warning := config.CapacityWarning(s.cfg.File, entry); warning != "" && d.IgnoresCapacity {
		s.log.Warn(warning)
	}
}

// specOf is what a type's entry in node.toml says of its strategy, without the module's digest.
func specOf(entry config.Type) (protocol.StrategySpec, error) {
	spec := protocol.StrategySpec{
		Source:      entry.Strategy,
		Fuel:        uint64(entry.Fuel),
		Budget:      entry.Budget.Milliseconds(),
		Memory:      uint64(entry.Memory),
		MaxFailures: uint32(entry.MaxFailures),
		MovesPass:   uint32(entry.MovesPerPass),
	}
	if entry.Strategy == "" {
		spec.Source = builtinPrefix + "hash"
	}
	var err error
	if len(entry.Config) > 0 {
		spec.Config, err = snapshotfile.EncodeConfig(entry.Config)
	}
	return spec, err
}

// digestOf resolves builtin:NAME and sha256:…. A built-in strategy may be pinned as an earlier release built it, and
// stays so: an upgrade must not end at a pin. If this node lacks that module, it fetches it like any other.
func (s *Service) digestOf(source, pin string) (digest.Digest, error) {
	name, ok := cutBuiltin(source)
	if !ok {
		return digest.Parse(source)
	}
	if d, err := digest.Parse(pin); err == nil {
		if pinned, ok := s.cfg.BuiltinName(d); ok && pinned == name {
			return d, nil
		}
	}
	_, digits, found := strategies.Builtin(name)
	if !found {
		return digest.Digest{}, fmt.Errorf("there is no built-in strategy %q; there are %v", name, strategies.Names())
	}
	return digest.Parse(digest.Prefix + digits)
}
