package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// KeepServiceModule stores the module of a service with its signatures.
func (r *Registry) KeepServiceModule(
	_ context.Context, t sharding.TypeName, wasm []byte, signatures []trust.Signature,
) (digest.Digest, error) {
	d := digest.Of(wasm)
	if err := r.checkService(t, d, signatures...); err != nil {
		return d, err
	}
	if _, err := r.Put(wasm, signatures); err != nil {
		return d, r.notStored(err)
	}
	return d, nil
}

// ServiceModule returns the module of a service. If this node lacks it, it asks from and then the others, and stores
// the module with its signatures.
func (r *Registry) ServiceModule(
	ctx context.Context, t sharding.TypeName, d digest.Digest, from sharding.Member,
) ([]byte, error) {
	r.store.Touch(d)
	wasm, err := r.store.Get(d)
	missing := errors.Is(err, modules.ErrNotHere)
	if missing {
		wasm, err = r.fetch(ctx, d, from, serviceTimeout)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.UnknownModule, Detail: err.Error()}
	}
	if missing || r.checkService(t, d) != nil {
		r.fetchSignatures(ctx, d)
	}
	if err := r.checkService(t, d); err != nil {
		return nil, err
	}
	if missing {
		if _, err := r.store.Put(wasm); err != nil {
			return nil, r.notStored(err)
		}
	}
	return wasm, nil
}

func (r *Registry) checkService(t sharding.TypeName, d digest.Digest, signatures ...trust.Signature) error {
	policy := trust.Policy{Keys: (*r.policies.Load())[t].Keys}
	err := policy.Judge(d, false, slices.Concat(signatures, r.store.Signatures(d)))
	if refused, ok := errors.AsType[*trust.Refusal](err); ok {
		return &problem.Error{Kind: problem.RefusedCode, Detail: refused.Error(), Hint: refused.Hint()}
	}
	return err
}

func (r *Registry) notStored(err error) error {
	return &problem.Error{
		Kind:   problem.Unavailable,
		Detail: err.Error(),
		Hint:   fmt.Sprintf("check that node %s can write to its data_dir and that the disk has room", r.cfg.Node),
	}
}
