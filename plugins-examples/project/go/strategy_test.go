package strategy

import (
	"testing"

	"github.com/droverhq/drover/host/harness"
)

// The harness plays a cluster against the strategy: here three nodes, of which b has all twelve shards. It runs without
// wasm, so you can use a debugger. More expectations are in scenarios/.
func TestConverges(t *testing.T) {
	s := harness.Native(t, "my-strategy", Strategy{})
	harness.Converges(t, s, harness.NewCluster(3, 12).AllOn("b"), 10)
}
