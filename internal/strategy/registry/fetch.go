package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// How long one other node may take to reply.
const (
	strategyTimeout  = 5 * time.Second
	serviceTimeout   = 30 * time.Second
	signatureTimeout = 2 * time.Second
)

// Strategy returns the module of a strategy from this node's store, or else from FetchStrategy.
func (r *Registry) Strategy(ctx context.Context, d digest.Digest) ([]byte, error) {
	r.store.Touch(d)
	wasm, err := r.store.Get(d)
	if errors.Is(err, modules.ErrNotHere) {
		wasm, err = r.FetchStrategy(ctx, d)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.UnknownModule, Detail: err.Error()}
	}
	return wasm, nil
}

// FetchStrategy returns the module of a strategy from another node. It does not store it.
func (r *Registry) FetchStrategy(ctx context.Context, d digest.Digest) ([]byte, error) {
	wasm, err := r.fetch(ctx, d, sharding.Member{}, strategyTimeout)
	name, builtin := r.cfg.BuiltinName(d)
	if builtin && errors.Is(err, modules.ErrNotHere) {
		return nil, fmt.Errorf("%w; it is builtin:%[2]s of an earlier release, which this program lacks: "+
			"start a node that has it, or remove the digest from node.toml and run "+
			"drover strategy swap TYPE builtin:%[2]s", err, name)
	}
	return wasm, err
}

// fetch asks the other nodes for a module in turn, beginning with first if that is one of them.
func (r *Registry) fetch(
	ctx context.Context, d digest.Digest, first sharding.Member, timeout time.Duration,
) ([]byte, error) {
	if !r.cfg.Cluster.Stands() {
		return nil, errors.New("the node is stopping")
	}
	peers := r.cfg.Cluster.Others()
	if i := slices.IndexFunc(peers, func(p Peer) bool { return p.Member == first }); i > 0 {
		peers[0], peers[i] = peers[i], peers[0]
	}
	for _, p := range peers {
		one, cancel := context.WithTimeout(ctx, timeout)
		wasm, err := r.cfg.Cluster.AskMember(one, p.Member, CallGetModule, d[:])
		cancel()
		if err == nil && digest.Of(wasm) == d {
			return wasm, nil
		}
	}
	return nil, fmt.Errorf("no node that is up has module %s: %w", d, modules.ErrNotHere)
}

// fetchSignatures asks all other nodes for the signatures of a module, stores them, and reports whether there were any.
func (r *Registry) fetchSignatures(ctx context.Context, d digest.Digest) (found bool) {
	if !r.cfg.Cluster.Stands() {
		return false
	}
	for _, p := range r.cfg.Cluster.Others() {
		one, cancel := context.WithTimeout(ctx, signatureTimeout)
		body, err := r.cfg.Cluster.AskMember(one, p.Member, CallGetSignatures, d[:])
		cancel()
		var sent Signatures
		if err == nil {
			err = decoding.Unmarshal(body, &sent)
		}
		if err == nil && len(sent.Signatures) > 0 {
			found = true
			err = r.PutSignatures(d, sent.Signatures)
		}
		if err != nil {
			r.cfg.Logger.Debug("cannot fetch a module's signatures", "of", p.Member.Node, "digest", d, "error", err)
		}
	}
	return found
}

// Send has another node store a module and its signatures.
func (r *Registry) Send(ctx context.Context, to sharding.Member, d digest.Digest, wasm []byte) error {
	if signatures := r.store.Signatures(d); len(signatures) > 0 {
		body, err := cbor.Marshal(Signatures{Digest: d, Signatures: signatures})
		if err == nil {
			_, err = r.cfg.Cluster.AskMember(ctx, to, CallPutSignatures, body)
		}
		if err != nil {
			return err
		}
	}
	_, err := r.cfg.Cluster.AskMember(ctx, to, CallPutModule, wasm)
	return err
}
