package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func newKeepersByDefault(t *testing.T) *keepers {
	k := newKeepers(t, 6, 0)
	k.region.DefaultStandby, k.region.DefaultMinReplicas = true, true
	k.readTerms()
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

// A drained node is no host, so the end of its drain may raise the defaults.
func TestDefaultReplicasFollowTheEndOfADrain(t *testing.T) {
	for name, drain := range map[string]func(on bool) Request{
		"node": func(on bool) Request { return DrainNode{Node: "b", On: on} },
		"type": func(on bool) Request { return DrainType{Node: "b", Type: "t", On: on} },
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeepersAt(t, protocol.VersionOfSafeDefaults-1, 6, 0, "a", "b") // an old log has counted no hosts
			require.Empty(t, k.ask(drain(true)).Err)
			require.Empty(t, k.ask(ActivateVersion{Version: protocol.Version}).Err)
			k.readTerms()
			k.region.DefaultStandby, k.region.DefaultMinReplicas = true, true
			k.add("a")
			k.add("b")
			k.hasReplicas(t, 1, 1)
			require.Empty(t, k.ask(drain(false)).Err)
			k.hasReplicas(t, 2, 2)
		})
	}
}
