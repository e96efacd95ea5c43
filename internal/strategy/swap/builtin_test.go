package swap

import (
	"compress/gzip"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/strategies"
)

// releasedLeastshard is the module of builtin:leastshard in e9a7720.
const releasedLeastshard = "sha256:43798f44e77c786aee021647a427fdb29050d0fc73597f931f266dc68a5f4c52"

// An earlier release does not know this one's modules as built-in, and refuses them under signing_keys. So they take
// over only once a rollback is impossible, and until then the difference is no drift.
func TestNewBuiltinWaitsForActivation(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	w := newTown(t)
	w.upgrading.Store(true)
	a := w.add("a", file(releasedLeastshard))
	_, err := a.modules.Put(released(t, "leastshard-e9a7720"))
	require.NoError(t, err)
	b := w.add("b", file("builtin:leastshard"))
	b.files.tellDrift(t.Context())
	assert.False(t, b.files.types[0].pending)
	assert.False(t, b.log.contains("strategy_drift"))
	assert.NoFileExists(t, b.cfg.ReleaseFile, "a restart must not forget the upgrade")
	assert.Empty(t, a.now().Drift)

	w.upgrading.Store(false)
	b.files.tellDrift(t.Context())
	assert.False(t, b.files.types[0].pending, "the file of a pins the module")
	a.Filed(session.StrategyFiled{Strategy: b.files.types[0].spec})
	b.files.tellDrift(t.Context())
	assert.True(t, b.files.types[0].pending)
	b.files.finishUpgrade(t.Context())
	assert.NoFileExists(t, b.cfg.ReleaseFile, "after a restart before the proposal, the node would warn of drift")
	b.files.look(t.Context())
	assert.Empty(t, slices.DeleteFunc(a.now().Drift, func(d Drift) bool { return d.Node != "b" }))
	assert.FileExists(t, b.cfg.ReleaseFile)
}

// The module is upgraded whatever the file says, unless it pins the old one.
func TestSwappedBuiltinIsUpgraded(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	for _, filed := range []string{"builtin:leastshard", small} {
		a, fuel := newTown(t).add("a", file(filed)), uint64(123_456_789)
		before, _, err := a.Swap(t.Context(), Request{
			Type: "ledger", Module: released(t, "leastshard-e9a7720"), Source: "builtin:leastshard",
			Config: []byte(`{"threshold":3}`), Limits: &Limits{Fuel: &fuel},
		})
		require.NoError(t, err)
		a.files.tellDrift(t.Context())
		a.files.look(t.Context())
		wasm, _, _ := strategies.Builtin("leastshard")
		before.Spec.Digest = digest.Of(wasm)
		assert.Equal(t, before.Spec, a.now().Spec)
		assert.FileExists(t, a.cfg.ReleaseFile)
	}
}

// released returns a built-in module of an earlier release.
func released(t *testing.T, name string) []byte {
	t.Helper()
	f, err := os.Open("../../../host/testdata/released/" + name + ".wasm.gz")
	require.NoError(t, err)
	defer f.Close()
	r, err := gzip.NewReader(f)
	require.NoError(t, err)
	wasm, err := io.ReadAll(r)
	require.NoError(t, err)
	return wasm
}

// A node keeps the pin of a module that it lacks, and gets the module from a node that has it.
func TestPinnedBuiltinIsFetchedFromAPeer(t *testing.T) {
	t.Parallel()
	w, pinned := newTown(t), file("builtin:leastshard")
	pinned.Types[0].Digest = releasedLeastshard
	a, b := w.add("a", pinned), w.add("b", pinned)
	d := digest.Digest(b.files.types[0].spec.Digest)
	require.Equal(t, releasedLeastshard, d.String())

	_, err := b.registry.Strategy(t.Context(), d)
	require.ErrorContains(t, err, "drover strategy swap TYPE builtin:leastshard")

	_, err = a.modules.Put(released(t, "leastshard-e9a7720"))
	require.NoError(t, err)
	wasm, err := b.registry.Strategy(t.Context(), d)
	require.NoError(t, err)
	assert.Equal(t, d, digest.Of(wasm))

	exported, _, err := b.Export(t.Context(), "ledger", b.files.types[0].spec)
	require.NoError(t, err)
	assert.Equal(t, d, digest.Of(exported), "a backup has it, since a new cluster would not")
}

func TestRestoreReplacesABuiltinThatNoNodeHas(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	a := newTown(t).add("a", file("builtin:hash"))
	spec, err := specOf(file("builtin:leastshard").Types[0])
	require.NoError(t, err)
	spec.Digest, err = digest.Parse(releasedLeastshard)
	require.NoError(t, err)
	require.NoError(t, a.Restore(t.Context(), "ledger", spec, nil, nil))
	_, want, _ := strategies.Builtin("leastshard")
	assert.Equal(t, want, digest.Digest(a.now().Spec.Digest).Hex())
}
