package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// policies has the types whose modules node.toml restricts. It is replaced, never changed.
type policies map[sharding.TypeName]trust.Policy

// SetTypes replaces the policies by those of types. After an error the old ones stay.
func (r *Registry) SetTypes(types []config.Type) error {
	all := policies{}
	for _, t := range types {
		p, err := trust.NewPolicy(t.Digest, t.SigningKeys)
		if err != nil {
			return fmt.Errorf("type.%s: %w", t.Name, err)
		}
		if !p.Empty() {
			all[sharding.TypeName(t.Name)] = p
		}
	}
	r.policies.Store(&all)
	return nil
}

// Policy returns what this node's file demands of the modules of a type.
func (r *Registry) Policy(t sharding.TypeName) trust.Policy { return (*r.policies.Load())[t] }

// RequiresSignature reports whether a type has signing keys.
func (r *Registry) RequiresSignature(t sharding.TypeName) bool {
	return len((*r.policies.Load())[t].Keys) > 0
}

// Refusal returns why a module may not be the strategy of a type, or nil if it may. The stored signatures count as well
// as the given ones. It makes no call to another node.
func (r *Registry) Refusal(t sharding.TypeName, d digest.Digest, signatures ...trust.Signature) *trust.Refusal {
	p, restricted := (*r.policies.Load())[t]
	if !restricted {
		return nil
	}
	_, builtin := r.cfg.BuiltinName(d)
	refused, _ := errors.AsType[*trust.Refusal](p.Judge(d, builtin, slices.Concat(signatures, r.store.Signatures(d))))
	return refused
}

// CheckStrategy returns the Refusal as an error for clients. It first asks the other nodes for a missing signature.
func (r *Registry) CheckStrategy(
	ctx context.Context, t sharding.TypeName, d digest.Digest, signatures ...trust.Signature,
) error {
	refused := r.Refusal(t, d, signatures...)
	if refused != nil && r.RequiresSignature(t) {
		if ok, _ := r.lookups.Pass(d.String()); ok && r.fetchSignatures(ctx, d) {
			refused = r.Refusal(t, d, signatures...)
		}
	}
	if refused == nil {
		return nil
	}
	return &problem.Error{
		Kind:   problem.Untrusted,
		Detail: fmt.Sprintf("type %s on node %s: %v", t, r.cfg.Node, refused),
		Hint:   refused.Hint(),
	}
}

// PutSignatures stores signatures of a module. The store keeps only a few, so a node that has signing keys drops the
// signatures by other keys, which could otherwise displace the valid ones.
func (r *Registry) PutSignatures(d digest.Digest, signatures []trust.Signature) error {
	all := trust.Policy{}
	for _, p := range *r.policies.Load() { // unordered: the keys form a set
		all.Keys = append(all.Keys, p.Keys...)
	}
	if len(all.Keys) > 0 {
		isForeign := func(one trust.Signature) bool { return !all.Signed(d, one) }
		signatures = slices.DeleteFunc(slices.Clone(signatures), isForeign)
	}
	return r.store.PutSignatures(d, signatures)
}
