package runner

import (
	"compress/gzip"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/pluginapi"
)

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

func TestTrialLoadsAReleasedBuiltinFromTheStore(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	b, wasm := newBench(t), released(t, "leastshard-e9a7720")
	ask := coordinator.AskStrategy{Type: "t", Spec: specOf(wasm), Op: pluginapi.OpRebalance, Input: input(3)}
	call := func() (coordinator.StrategyAnswered, error) {
		trial := b.NewTrial(t.Context())
		defer func() { require.NoError(t, trial.Close()) }()
		return trial.Call(ask)
	}
	_, err := call()
	require.ErrorIs(t, err, modules.ErrNotHere)

	_, err = b.store.Put(wasm)
	require.NoError(t, err)
	reply, err := call()
	require.NoError(t, err)
	require.Nil(t, reply.Failure)
}
