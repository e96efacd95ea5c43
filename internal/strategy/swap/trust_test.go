package swap

import (
	"crypto/ed25519"
	"path/filepath"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/registry"
)

func newSigner(t *testing.T) (ed25519.PrivateKey, string) {
	t.Helper()
	text, public, err := trust.NewKeyFile()
	require.NoError(t, err)
	key, err := trust.ParseKeyFile(text)
	require.NoError(t, err)
	return key, public.String()
}

// Every way in is judged by the node that is asked, and by the leader.
func TestEveryWayInIsJudged(t *testing.T) {
	t.Parallel()
	w := newTown(t)
	one, two := variant(t, 1), variant(t, 2)
	path := filepath.Join(t.TempDir(), "strategy.wasm")
	pinned := file(path)
	pinned.Types[0].Digest = digest.Of(one).String()
	put(t, path, two)
	_, err := w.tryAdd("a", pinned)
	require.ErrorAs(t, err, new(*trust.Refusal), "at the start")

	put(t, path, one)
	a := w.add("a", pinned)
	b := w.add("b", file("builtin:hash")) // its file pins nothing
	a.watch()
	put(t, path, two)
	a.awaitCount(FileRefused, 1)
	for _, r := range []*resident{a, b} {
		for _, isShadow := range []bool{false, true} {
			_, _, err := r.Swap(t.Context(), Request{Type: "ledger", Module: two, Shadow: isShadow})
			assert.Equal(t, problem.Untrusted, kindOf(err), "%v", err)
			assert.ErrorContains(t, err, "type ledger on node a")
		}
	}
	assert.Equal(t, digest.Of(one), digest.Digest(a.now().Spec.Digest))
}

// How many signatures are kept is bounded: those that mean nothing to a node, from whichever peer, take no place of
// those that do.
func TestJunkDisplacesNoSignature(t *testing.T) {
	t.Parallel()
	one := variant(t, 1)
	d := digest.Of(one)
	key, public := newSigner(t)
	path := filepath.Join(t.TempDir(), "strategy.wasm")
	put(t, path, one)
	put(t, path+modules.SignatureSuffix, []byte(trust.Sign(key, d).String()))
	cfg := file(path)
	cfg.Types[0].SigningKeys = []string{public}
	a := newTown(t).add("a", cfg)
	require.Nil(t, a.registry.Refusal("ledger", d))
	junk := registry.Signatures{Digest: d}
	for i := range 100 {
		junk.Signatures = append(junk.Signatures, trust.Signature{byte(i), 1})
	}
	body, err := cbor.Marshal(junk)
	require.NoError(t, err)
	_, err = a.registry.Serve(registry.CallPutSignatures, body, false)
	require.Error(t, err, "from a node that is no coordinator")
	_, err = a.registry.Serve(registry.CallPutSignatures, body, true)
	require.NoError(t, err)
	assert.Nil(t, a.registry.Refusal("ledger", d))
}

// A node that lacks the signature of a module asks the others for it, before it takes the module for forbidden.
func TestSignaturesComeFromOthers(t *testing.T) {
	t.Parallel()
	w := newTown(t)
	one := variant(t, 1)
	d := digest.Of(one)
	key, public := newSigner(t)
	a := w.add("a", file(small))
	_, _, err := a.Swap(t.Context(), Request{
		Type: "ledger", Module: one, Signatures: []trust.Signature{trust.Sign(key, d)},
	})
	require.NoError(t, err)
	cfg := file("builtin:hash")
	cfg.Types[0].SigningKeys = []string{public}
	b := w.add("b", cfg)
	require.NotNil(t, b.registry.Refusal("ledger", d))
	require.NoError(t, b.registry.CheckStrategy(t.Context(), "ledger", d))
	assert.Nil(t, b.registry.Refusal("ledger", d), "it keeps what it has got")
}
