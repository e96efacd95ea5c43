package strategy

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

// Commands sign and upload the bytes that a node takes from the same file.
func TestDebugBuildAboveTheLimit(t *testing.T) {
	module, _, _ := strategies.Builtin("hash")
	dwarf := append([]byte("\x0b.debug_info"), make([]byte, host.MaxModuleBytes)...)
	path := filepath.Join(t.TempDir(), "debug.wasm")
	size := binary.AppendUvarint([]byte{0}, uint64(len(dwarf)))
	require.NoError(t, os.WriteFile(path, slices.Concat(module, size, dwarf), 0o600))

	wasm, err := readModule(path)
	require.NoError(t, err)
	require.Equal(t, host.DigestOf(module), host.DigestOf(wasm))
}
