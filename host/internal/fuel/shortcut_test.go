package fuel

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// Most jumps of standard Go take the shortcut. If a release of Go writes them otherwise, strategies only get slower,
// and no other test tells. TestDifferential holds what a shortcut does and costs.
func TestJumpsOfGoAreRecognised(t *testing.T) {
	wasm, err := os.ReadFile("../../../strategies/hash/hash.wasm")
	require.NoError(t, err)
	m, err := wasmbin.Decode(wasm)
	require.NoError(t, err)
	r := &rewriter{in: m, limit: DefaultDepthLimit, res: &Result{}}
	require.NoError(t, r.spaces())
	require.NoError(t, r.survey())

	short, back := 0, 0
	for i := range m.Code {
		require.NoError(t, r.plan.make(r, i))
		short += len(r.plan.shortcuts)
		for _, b := range r.plan.blocks {
			back += b.backs
		}
	}
	require.Greater(t, short, 2*back)
}
