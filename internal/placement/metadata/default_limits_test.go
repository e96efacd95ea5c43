package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// The activation of version 12 replaces the stored defaults of earlier releases, and no limit that was chosen.
func TestActivationAdoptsDefaultLimits(t *testing.T) {
	type limits struct{ fuel, memory uint64 }
	former, unset := limits{formerFuel, formerMemory}, limits{0, defaultMemory}
	for name, c := range map[string]struct{ stored, file, want limits }{
		"defaults":             {former, unset, unset},
		"the file sets both":   {former, former, former},
		"the file sets fuel":   {former, limits{formerFuel, defaultMemory}, limits{formerFuel, defaultMemory}},
		"the file sets memory": {former, limits{0, formerMemory}, limits{0, formerMemory}},
		"a swap has set both":  {limits{1e6, 8 << 20}, unset, limits{1e6, 8 << 20}},
	} {
		spec := func(digest byte, l limits) protocol.StrategySpec {
			return protocol.StrategySpec{Digest: [32]byte{digest}, Fuel: l.fuel, Memory: l.memory}
		}
		s := NewState(Mutations{})
		apply := func(e protocol.Entry) { require.Empty(t, s.Apply(s.Index()+1, 0, &e).Detail, name) }
		apply(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
			ClusterID: inc(9), Version: protocol.VersionOfLimits - 1, Settings: protocol.Settings{LeaseTTL: 1000},
		}})
		apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: who("a"), Info: protocol.NodeInfo{MaxWire: protocol.Version},
			Regions: []protocol.RegionInfo{{Type: "t", NumShards: 4, Hosts: true, Strategy: spec(2, c.file)}},
		}})
		for seq := range uint64(2) {
			set := &protocol.SetStrategy{Type: "t", Spec: spec(byte(seq+1), c.stored), Expect: seq}
			apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: set})
			worked := &protocol.StrategyOutcome{Type: "t", Seq: seq + 1}
			apply(protocol.Entry{Kind: protocol.KindStrategyOutcome, StrategyOutcome: worked})
		}
		shadow := &protocol.SetShadow{Type: "t", Spec: spec(3, c.stored), Expect: 2}
		apply(protocol.Entry{Kind: protocol.KindSetShadow, SetShadow: shadow})

		activation := &protocol.ActivateVersion{Version: protocol.VersionOfLimits}
		apply(protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: activation})
		v, _ := s.Strategy("t")
		assert.Equal(t, spec(1, c.want), v.Previous, name)
		assert.Equal(t, spec(2, c.want), v.Spec, name)
		assert.Equal(t, spec(3, c.want), v.Shadow.Spec, name)
		assert.True(t, v.Worked, name)
	}
}
