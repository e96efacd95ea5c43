package strategy

import (
	"testing"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/pluginapi"
)

// Natively, without wasm: quick, and with a debugger. What the cluster makes of it is in scenarios/.
func TestLoad(t *testing.T) {
	small, large := &pluginapi.Node{Zone: "z1", Weight: 100}, &pluginapi.Node{Zone: "z2", Weight: 200}
	if load(small, 2, settings{}) != load(large, 4, settings{}) {
		t.Error("a node of twice the weight is not loaded the same by twice the shards")
	}
	if in := (settings{zone: "z1"}); load(small, 1000, in) >= load(large, 1, in) {
		t.Error("a shard would rather live outside of its zone")
	}
}

// The harness plays a cluster against the strategy: here three nodes, of which b has all twelve shards.
func TestConverges(t *testing.T) {
	s := harness.Native(t, "my-strategy", Strategy{})
	harness.Converges(t, s, harness.NewCluster(3, 12).AllOn("b"), 10)
}
