package swap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/trust"
	"github.com/droverhq/drover/sharding"
)

// The modules of services share the store, the calls between nodes and a type's signing_keys with its strategies.
// The key digest pins the strategy alone.

// serviceModulePatience is how long another node may take to send the module of a service.
const serviceModulePatience = 30 * time.Second

// KeepServiceModule stores the module of a service with its signatures.
func (s *Service) KeepServiceModule(
	_ context.Context, t sharding.TypeName, wasm []byte, signatures []trust.Signature,
) (digest.Digest, error) {
	d := digest.Of(wasm)
	if err := s.judgeService(t, d, signatures...); err != nil {
		return d, err
	}
	if _, err := s.keep(wasm, signatures); err != nil {
		return d, s.serviceNotKept(err)
	}
	return d, nil
}

// ServiceModule returns the module of a service. If this node lacks it, it asks from and then the others, and stores
// the module with its signatures.
func (s *Service) ServiceModule(
	ctx context.Context, t sharding.TypeName, d digest.Digest, from sharding.Member,
) ([]byte, error) {
	s.modules.Touch(d)
	wasm, err := s.modules.Get(d)
	missing := errors.Is(err, modules.ErrNotHere)
	if missing {
		wasm, err = s.fetchServiceModule(ctx, d, from)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.UnknownModule, Detail: err.Error()}
	}
	if missing || s.judgeService(t, d) != nil {
		s.fetchSignatures(ctx, d)
	}
	if err := s.judgeService(t, d); err != nil {
		return nil, err
	}
	if missing {
		if _, err := s.modules.Put(wasm); err != nil {
			return nil, s.serviceNotKept(err)
		}
	}
	return wasm, nil
}

func (s *Service) fetchServiceModule(ctx context.Context, d digest.Digest, from sharding.Member) ([]byte, error) {
	if !s.cluster.Stands() {
		return nil, errors.New("the node is stopping")
	}
	peers := s.cluster.Others()
	if i := slices.IndexFunc(peers, func(p Peer) bool { return p.Member == from }); i > 0 {
		peers[0], peers[i] = peers[i], peers[0]
	}
	return s.askForModule(ctx, d, peers, serviceModulePatience)
}

func (s *Service) judgeService(t sharding.TypeName, d digest.Digest, signatures ...trust.Signature) error {
	policy := trust.Policy{Keys: (*s.policies.Load())[t].Keys}
	err := policy.Judge(d, false, slices.Concat(signatures, s.modules.Signatures(d)))
	if refused, ok := errors.AsType[*trust.Refusal](err); ok {
		return &problem.Error{Kind: problem.RefusedCode, Detail: refused.Error(), Hint: refused.Hint()}
	}
	return err
}

func (s *Service) serviceNotKept(err error) error {
	return &problem.Error{
		Kind:   problem.Unavailable,
		Detail: err.Error(),
		Hint:   fmt.Sprintf("check that node %s can write to its data_dir and that the disk has room", s.cfg.Node),
	}
}
