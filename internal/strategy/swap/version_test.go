package swap

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
)

// linkedPolicy is a policy that carries a search, and is compiled in no time.
func linkedPolicy(t *testing.T) []byte {
	policy, err := os.ReadFile("../../../host/testdata/search/policy.wasm")
	require.NoError(t, err)
	search, err := os.ReadFile("../../../host/testdata/search/search.wasm")
	require.NoError(t, err)
	return host.Link(policy, search)
}

func TestASearchNeedsNoActivation(t *testing.T) {
	t.Parallel()
	wasm, w := linkedPolicy(t), newTown(t)
	w.upgrading.Store(true)
	now, _, err := w.add("a", file(small)).Swap(t.Context(), Request{Type: "ledger", Module: wasm})
	require.NoError(t, err)
	assert.Equal(t, digest.Of(wasm), digest.Digest(now.Spec.Digest))

	w = newTown(t)
	w.upgrading.Store(true)
	startNew(w, fileOf(t, wasm)).awaitDigest(digest.Of(wasm))
}

func TestEnforcementByDefaultNeedsNoActivation(t *testing.T) {
	t.Parallel()
	cfg, w := fileOf(t, variant(t, 1)), newTown(t)
	w.upgrading.Store(true)
	a := w.add("a", cfg)
	a.Rehearse = neverSettles
	a.watch()
	put(t, cfg.Types[0].Strategy, variant(t, 2))
	a.awaitCount(FileRefused, 1)
	assert.EqualValues(t, 1, a.now().Seq)
}
