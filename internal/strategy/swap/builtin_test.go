package swap

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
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
	b := w.add("b", file("builtin:leastshard"))
	b.files.tellDrift(t.Context())
	assert.False(t, b.files.types[0].pending)
	assert.False(t, b.log.contains("strategy_drift"))
	assert.NoFileExists(t, b.cfg.ReleaseFile, "a restart must not forget the upgrade")
	assert.Empty(t, a.now().Drift)

	w.upgrading.Store(false)
	b.files.tellDrift(t.Context())
	assert.True(t, b.files.types[0].pending)
	b.files.finishUpgrade(t.Context())
	assert.NoFileExists(t, b.cfg.ReleaseFile, "after a restart before the proposal, the node would warn of drift")
	b.files.look(t.Context())
	assert.Empty(t, slices.DeleteFunc(a.now().Drift, func(d Drift) bool { return d.Node != "b" }))
	assert.FileExists(t, b.cfg.ReleaseFile)
}

func TestReleasedBuiltinIsFoundByDigest(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	t.Parallel()
	released, err := digest.Parse(releasedLeastshard)
	require.NoError(t, err)
	assert.True(t, newTown(t).add("a", file(releasedLeastshard)).modules.Has(released))

	wasm, err := newTown(t).add("a", file("builtin:hash")).registry.Strategy(t.Context(), released)
	require.NoError(t, err)
	assert.Equal(t, released, digest.Of(wasm))
}
