package strategy

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/strategy/modules"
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

// Records may be those of a built-in strategy of an earlier release, whose module only the data_dir has.
func TestReplayFindsReleasedBuiltins(t *testing.T) {
	r, want := &replayRequest{recordChoice: recordChoice{path: t.TempDir()}}, released(t, "hash-e9a7720")
	_, err := r.find(digest.Of(want))
	require.Error(t, err)

	store, err := modules.Open(filepath.Join(r.path, "modules"), nil)
	require.NoError(t, err)
	d, err := store.Put(want)
	require.NoError(t, err)
	wasm, err := r.find(d)
	require.NoError(t, err)
	require.Equal(t, d, digest.Of(wasm))
}
