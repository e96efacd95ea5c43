package swap

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/trust"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/strategies"
)

// modulePatience is how long another node may take to send a module.
const modulePatience = 5 * time.Second

// keep stores a module and its signatures on this node.
func (s *Service) keep(wasm []byte, signatures []trust.Signature) (digest.Digest, error) {
	d, err := s.modules.Put(wasm)
	if err == nil {
		err = s.keepSignatures(d, signatures)
	}
	return d, err
}

// anyModule gives a module from this node's store, or from another node.
func (s *Service) anyModule(ctx context.Context, d digest.Digest) ([]byte, error) {
	s.modules.Touch(d)
	wasm, err := s.modules.Get(d)
	if errors.Is(err, modules.ErrNotHere) {
		wasm, err = s.fetchModule(ctx, d)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.UnknownModule, Detail: err.Error()}
	}
	return wasm, nil
}

// fetchModule gets a module from this program, or from any node that has it.
func (s *Service) fetchModule(ctx context.Context, d digest.Digest) ([]byte, error) {
	if wasm, released := strategies.Module(d); released {
		return wasm, nil
	}
	if !s.cluster.Stands() {
		return nil, errors.New("the node is stopping")
	}
	return s.askForModule(ctx, d, s.cluster.Others(), modulePatience)
}

// askForModule asks the peers in turn.
func (s *Service) askForModule(
	ctx context.Context, d digest.Digest, peers []Peer, patience time.Duration,
) ([]byte, error) {
	for _, p := range peers {
		one, cancel := context.WithTimeout(ctx, patience)
		wasm, err := s.cluster.AskMember(one, p.Member, CallGetModule, d[:])
		cancel()
		if err == nil && digest.Of(wasm) == d {
			return wasm, nil
		}
	}
	return nil, fmt.Errorf("no node that is up has module %s: %w", d, modules.ErrNotHere)
}

// sendModule has another node store a module, and what is known of its signatures.
func (s *Service) sendModule(ctx context.Context, to sharding.Member, d digest.Digest, wasm []byte) error {
	if err := s.sendSignatures(ctx, to, d); err != nil {
		return err
	}
	_, err := s.cluster.AskMember(ctx, to, CallPutModule, wasm)
	return err
}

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
			err = s.sendModule(ctx, to, d, wasm)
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
	wasm, err := io.ReadAll(io.LimitReader(f, host.MaxModuleBytes+1))
	if err != nil {
		return nil, err
	}
	if len(wasm) > host.MaxModuleBytes {
		return nil, fmt.Errorf("%s is larger than %d bytes, the most that a strategy may have", path,
			host.MaxModuleBytes)
	}
	return wasm, nil
}
