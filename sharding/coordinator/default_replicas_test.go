package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding/protocol"
)

func newKeepersByDefault(t *testing.T) *keepers {
	k := newKeepers(t, 6, 0)
	k.region.DefaultStandby, k.region.DefaultMinReplicas = true, true
	return k
}

func (k *keepers) hasReplicas(t *testing.T, replicas, least int) {
	t.Helper()
	k.settle()
	value, _ := k.m.State().MinReplicas("t")
	assert.Equal(t, []int{replicas, least}, []int{k.m.State().ReplicasWanted("t"), value})
	for _, s := range k.shards() {
		if replicas > 1 {
			assert.Len(t, s.Copies.Set, replicas)
			assert.EqualValues(t, least, s.Copies.Min)
		}
	}
}

func TestDefaultReplicasFollowTheHosts(t *testing.T) {
	k := newKeepersByDefault(t)
	for i, node := range []string{"a", "b", "c", "d"} {
		k.add(node)
		k.hasReplicas(t, min(i+1, 3), min(i+1, 2))
	}
	require.Empty(t, k.ask(SetMinReplicas{Type: "t", Min: 1}).Err)
	k.add("e")
	k.hasReplicas(t, 3, 1) // an operator's value stays
}

// A default must not block the writes of a type that require confines to one host.
func TestDefaultReplicasCountPermittedHosts(t *testing.T) {
	k := newKeepersByDefault(t)
	k.region.Require = "zone=a"
	for _, node := range []string{"aa", "b", "c"} {
		k.add(node)
	}
	k.hasReplicas(t, 1, 1)
	require.Empty(t, k.ask(SetRule{Body: protocol.SetRule{Type: "t", Rule: protocol.RuleRequire}}).Err)
	k.hasReplicas(t, 3, 2)
}

func TestExplicitReplicasBesideDefaults(t *testing.T) {
	k := newKeepersByDefault(t)
	k.region.Standby, k.region.DefaultStandby = 1, false
	for _, node := range []string{"a", "b", "c"} {
		k.add(node)
	}
	k.hasReplicas(t, 2, 2)

	k = newKeepersByDefault(t)
	k.region.DefaultMinReplicas = false
	for _, node := range []string{"a", "b", "c"} {
		k.add(node)
	}
	k.hasReplicas(t, 3, 1)
}
