package swap

import (
	"context"
	"fmt"
	"io"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/base/wasmstrip"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// needed lists the modules that the types' strategies need, now or after a promote, a rollback or a revert, as this
// server's log has them.
func (s *Service) needed() (out []digest.Digest) {
	s.raft.View(func(m *coordinator.Machine) {
		for _, d := range m.State().Modules() {
			out = append(out, d)
		}
	})
	return out
}

// ModulesInUse lists the strategy modules that this node must keep: those that the log needs, and those that its files
// name.
func (s *Service) ModulesInUse() []digest.Digest {
	out := s.needed()
	for _, d := range s.named.Range {
		out = append(out, d.(digest.Digest))
	}
	return out
}

// HasModules says whether this server has every module that the cluster needs. Without them it may not vote.
func (s *Service) HasModules() bool {
	for _, d := range s.needed() {
		if !s.modules.Has(d) {
			return false
		}
	}
	return true
}

// SendModules sends a server the modules that the cluster needs.
func (s *Service) SendModules(ctx context.Context, to sharding.Member) {
	for _, d := range s.needed() {
		wasm, err := s.modules.Get(d)
		if err == nil {
			err = s.registry.Send(ctx, to, d, wasm)
		}
		if err != nil {
			s.log.Debug("a module could not be copied to a new server", "to", to, "digest", d, "error", err)
		}
	}
}

// readModule reads a strategy's file. How much it reads is bounded: a huge file is an error, and does not fill
// memory.
func readModule(path string) ([]byte, error) {
	f, err := modules.OpenFile(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	wasm, err := io.ReadAll(io.LimitReader(f, wasmstrip.MaxBytes+1))
	if err != nil {
		return nil, err
	}
	wasm = wasmstrip.Fit(wasm, host.MaxModuleBytes)
	if len(wasm) > host.MaxModuleBytes {
		return nil, fmt.Errorf("%s is larger than %d bytes, the limit for a strategy", path,
			host.MaxModuleBytes)
	}
	return wasm, nil
}

// besideModule reads the signature beside a module's file. Where no signing keys are set, a file that is no signature
// is passed over.
func (s *Service) besideModule(t sharding.TypeName, path string) ([]trust.Signature, error) {
	signatures, err := modules.ReadSignature(path)
	if err != nil && !s.registry.RequiresSignature(t) {
		s.log.Warn("ignoring the strategy's invalid signature file",
			"type", t, "file", path+modules.SignatureSuffix, "error", err)
		return nil, nil
	}
	return signatures, err
}
