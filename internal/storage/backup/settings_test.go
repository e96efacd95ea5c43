package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The rule of b would make a chain, so the cluster does not take it from the file.
func TestUnappliedRuleIsNotRecordedAsRemoved(t *testing.T) {
	state := coordinator.NewState(coordinator.Mutations{})
	apply := func(e protocol.Entry) { require.Empty(t, state.Apply(state.Index()+1, 0, &e).Detail) }
	apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Version: protocol.Version, Settings: protocol.Settings{LeaseTTL: 5000},
	}})
	apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: sharding.Member{Node: "n", Incarnation: sharding.Incarnation{2}},
		Info:   protocol.NodeInfo{MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{
			{Type: "a", NumShards: 1, Hosts: true, ColocateWith: "b"},
			{Type: "b", NumShards: 1, Hosts: true, ColocateWith: "c"},
			{Type: "c", NumShards: 1, Hosts: true},
		},
	}})
	const key = protocol.RuleColocate
	assert.Equal(t, []Setting{{Type: "a", Key: key, Value: "b"}}, settingsOf(state, 5*time.Second))

	apply(protocol.Entry{Kind: protocol.KindSetRule, SetRule: &protocol.SetRule{Type: "a", Rule: key}})
	assert.Equal(t, []Setting{{Type: "a", Key: key, Replaces: []string{"b"}}}, settingsOf(state, 5*time.Second))
}
