package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The leader drops a type that it has been driving, and then places a larger one of the same name.
func TestLeaderReusesADroppedName(t *testing.T) {
	k := twoTypes(t)
	register := func(regions ...protocol.RegionInfo) {
		for _, n := range []string{"a", "b", "c"} {
			m := who(n)
			info := protocol.NodeInfo{Zone: n, Store: diskOf(m.Node), MaxWire: protocol.Version}
			k.do(Received{m, &protocol.Register{Info: info, Regions: append(regions, k.region)}})
		}
		k.settle()
	}
	assert.Contains(t, k.ask(DropType{Type: "u"}).Err, "nodes a, b, c")
	register()
	require.Empty(t, k.ask(DropType{Type: "u"}).Err)
	assert.Equal(t, []sharding.TypeName{"t"}, k.m.State().Types())

	register(protocol.RegionInfo{Type: "u", NumShards: 20, Hosts: true, Place: "eager", Strategy: specOf("hash")})
	require.Len(t, k.m.State().Shards("u"), 20)
	for _, r := range k.m.State().Shards("u") {
		assert.Greater(t, r.Epoch, k.m.State().Dropped("u").Fence)
	}
}
