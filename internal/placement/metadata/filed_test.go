package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A strategy is module, config and limits; where it is from is for people.
func TestDifferences(t *testing.T) {
	a := protocol.StrategySpec{
		Digest:      [32]byte{1},
		Source:      "x.wasm",
		Config:      []byte{1},
		Fuel:        10_000,
		Budget:      1,
		Memory:      1,
		MaxFailures: 1,
		MovesPass:   1,
	}
	assert.Empty(t, Differences(a, a))
	for _, c := range []struct {
		change func(*protocol.StrategySpec)
		want   []Difference
	}{
		{func(s *protocol.StrategySpec) { s.Source = "y.wasm" }, nil},
		{func(s *protocol.StrategySpec) { s.Digest[31] = 1 }, []Difference{DiffersInModule}},
		{func(s *protocol.StrategySpec) { s.Config = nil }, []Difference{DiffersInConfig}},
		{func(s *protocol.StrategySpec) { s.Fuel++ }, []Difference{DiffersInLimits}},
		{func(s *protocol.StrategySpec) { s.Budget++ }, []Difference{DiffersInLimits}},
		{func(s *protocol.StrategySpec) { s.Memory++ }, []Difference{DiffersInLimits}},
		{func(s *protocol.StrategySpec) { s.MaxFailures++ }, []Difference{DiffersInLimits}},
		{func(s *protocol.StrategySpec) { s.MovesPass++; s.Config = []byte{2}; s.Digest = [32]byte{} },
			[]Difference{DiffersInModule, DiffersInConfig, DiffersInLimits}},
	} {
		b := a
		c.change(&b)
		assert.Equal(t, c.want, Differences(a, b))
		assert.Equal(t, c.want, Differences(b, a))
	}
}

// A file that leaves moves_per_pass out says the same as before, although releases take it for different numbers.
func TestDrifts(t *testing.T) {
	spec := func(moves uint32) protocol.StrategySpec { return protocol.StrategySpec{MovesPass: moves} }
	assert.Empty(t, Drifts(spec(0), spec(100)))
	assert.Equal(t, []Difference{DiffersInLimits}, Drifts(spec(0), spec(99)))
	assert.Equal(t, []Difference{DiffersInLimits}, Drifts(spec(100), spec(0)))
	assert.Equal(t, []Difference{DiffersInLimits}, Differences(spec(0), spec(100)), "a change of the file is one")
}

// The replicated state has what each node's file names: of its newest process, and as its last registration says it.
func TestFiled(t *testing.T) {
	s := NewState(Mutations{})
	index := uint64(0)
	apply := func(e *protocol.Entry) {
		t.Helper()
		index++
		e.V, e.Term = protocol.Version, 1
		require.Empty(t, s.Apply(index, 1, e).Code)
	}
	register := func(m sharding.Member, digest byte) {
		t.Helper()
		apply(&protocol.Entry{
			Kind: protocol.KindRegister,
			Register: &protocol.RegisterNode{Member: m, Regions: []protocol.RegionInfo{
				{Type: "t", NumShards: 4, Hosts: true, Strategy: protocol.StrategySpec{Digest: [32]byte{digest}}},
				{Type: "u", NumShards: 4},
			}},
		})
	}
	apply(&protocol.Entry{
		Kind:          protocol.KindCreateCluster,
		CreateCluster: &protocol.CreateCluster{ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: 1000}},
	})
	register(who("b"), 1)
	register(who("a"), 1)
	register(who("b2"), 2)
	register(who("a"), 3)
	file := func(d byte) protocol.StrategySpec { return protocol.StrategySpec{Digest: [32]byte{d}} }
	assert.Equal(t, []Filed{{"a", file(3)}, {"b", file(2)}}, s.Filed("t"))
	assert.Empty(t, s.Filed("u"), "a file that names no strategy")
	assert.Empty(t, s.Filed("none"))
	apply(&protocol.Entry{
		Kind:       protocol.KindDeregister,
		Deregister: &protocol.Deregister{Member: who("a"), Cause: protocol.CauseLapsed},
	})
	assert.Equal(t, []Filed{{"b", file(2)}}, s.Filed("t"))
}
