package swap

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
)

// linkedPolicy is a policy that carries a search, and is compiled in no time.
func linkedPolicy(t *testing.T) []byte {
	policy, err := os.ReadFile("../../../host/testdata/search/policy.wasm")
	require.NoError(t, err)
	search, err := os.ReadFile("../../../host/testdata/search/search.wasm")
	require.NoError(t, err)
	return host.Link(policy, search)
}

func TestASearchWaitsForActivation(t *testing.T) {
	t.Parallel()
	wasm := linkedPolicy(t)
	w := newTown(t)
	w.upgrading.Store(true)
	a := w.add("a", file(small))
	before := a.now()
	for _, askerKnows := range []bool{true, false} { // the leader goes by its log
		w.upgrading.Store(askerKnows)
		for _, shadow := range []bool{false, true} {
			_, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: wasm, Shadow: shadow})
			require.Equal(t, problem.NotYet, kindOf(err), err)
			require.Contains(t, hintOf(err), "drover cluster upgrade --activate")
		}
	}
	require.Equal(t, before.Spec, a.now().Spec)

	now, _, err := newTown(t).add("a", file(small)).Swap(t.Context(), Request{Type: "ledger", Module: wasm})
	require.NoError(t, err)
	require.Equal(t, digest.Of(wasm), digest.Digest(now.Spec.Digest))
}
