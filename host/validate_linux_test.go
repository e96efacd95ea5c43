package host

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// machineCodePages counts the pages of the anonymous executable mappings.
func machineCodePages(t *testing.T) (pages int) {
	maps, err := os.ReadFile("/proc/self/maps")
	require.NoError(t, err)
	for line := range strings.Lines(string(maps)) {
		if fields := strings.Fields(line); len(fields) == 5 && strings.Contains(fields[1], "x") {
			var from, to uint64
			_, err := fmt.Sscanf(fields[0], "%x-%x", &from, &to)
			require.NoError(t, err)
			pages += int(to-from) / os.Getpagesize()
		}
	}
	return pages
}

// The test is not parallel, because it measures the whole process.
func TestValidationLeavesNoMachineCode(t *testing.T) {
	const validations = 500
	wasm, err := os.ReadFile("testdata/attack/loop.wasm")
	require.NoError(t, err)
	decoded, err := wasmbin.Decode(wasm)
	require.NoError(t, err)
	before := machineCodePages(t)
	for range validations {
		require.NoError(t, validate(t.Context(), decoded))
	}
	require.Less(t, machineCodePages(t)-before, validations/10)
}
