package swap

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/strategies"
)

func TestDebugBuildAboveTheLimit(t *testing.T) {
	t.Parallel()
	module, _, _ := strategies.Builtin("hash")
	write := func(section string) string {
		content := slices.Concat([]byte{byte(len(section))}, []byte(section), make([]byte, host.MaxModuleBytes))
		size := binary.AppendUvarint([]byte{0}, uint64(len(content)))
		path := filepath.Join(t.TempDir(), "debug.wasm")
		require.NoError(t, os.WriteFile(path, slices.Concat(module, size, content), 0o600))
		return path
	}
	wasm, err := readModule(write(".debug_info"))
	require.NoError(t, err)
	require.Equal(t, host.DigestOf(module), host.DigestOf(wasm))

	_, err = readModule(write("other"))
	require.ErrorContains(t, err, "larger than 8388608 bytes")
}
