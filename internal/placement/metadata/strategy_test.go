package metadata

import (
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A strategy is somebody's substitute from a revert until the next one is set, and no longer.
func TestSubstituteUntilTheNextSwap(t *testing.T) {
	s := &State{}
	ty := &Type{name: "t"}
	ty.strategy.activate(specOf("good"))
	ty.strategy.Worked = true
	s.types = append(s.types, ty)
	seen := func() StrategyView { v, _ := s.Strategy("t"); return v }
	assert.Zero(t, s.Type("t").applySetStrategy(&protocol.SetStrategy{
		Type:   "t",
		Spec:   specOf("bad"),
		Expect: 1,
		Cause:  protocol.CauseSwap,
	}).Code)
	for range DefaultMaxFailures {
		s.Type("t").applyStrategyOutcome(&protocol.StrategyOutcome{Type: "t", Seq: 2, Failure: "trap: x"})
	}
	assert.Equal(t, specOf("good"), seen().Spec)
	assert.Equal(t, specOf("bad"), seen().Failed)
	assert.NotEmpty(t, seen().Failure)
	assert.Zero(t, s.Type("t").applySetStrategy(&protocol.SetStrategy{
		Type:   "t",
		Spec:   specOf("better"),
		Expect: 3,
		Cause:  protocol.CauseSwap,
	}).Code)
	assert.Equal(t, specOf("better"), seen().Spec)
	assert.Zero(t, seen().Failed, "a fresh strategy is said to be a substitute")
	assert.Empty(t, seen().Failure)
}

// What goes back to what, and how far. The newest that worked and is not in
// force is next; what was gone back from is not gone back to.
func TestRollback(t *testing.T) {
	s := &State{}
	ty := &Type{name: "t", cluster: s}
	s.types = append(s.types, ty)
	g := &ty.strategy
	worked := func() {
		require.Zero(t, s.Type("t").applyStrategyOutcome(&protocol.StrategyOutcome{Type: "t", Seq: g.Seq}).Code)
	}
	swap := func(name string) {
		require.Zero(t, s.Type("t").applySetStrategy(&protocol.SetStrategy{Type: "t", Spec: specOf(name),
			Expect: g.Seq}).Code)
	}
	back := func() Result { return s.Type("t").applyRollback(&protocol.Rollback{Type: "t", Expect: g.Seq}) }
	for _, name := range []string{"a", "b", "never", "c", "d", "e", "f"} {
		swap(name)
		if name != "never" {
			worked()
		}
	}
	var way []string
	for back().Code == "" {
		v, _ := s.Strategy("t")
		way = append(way, v.Spec.Source)
		assert.False(t, v.Worked, "it has to prove itself anew")
	}
	assert.Equal(t, []string{"e", "d", "c", "b"}, way,
		"four are kept, newest first, and none that never gave a decision")
	r := back()
	assert.Equal(t, CodeConflict, r.Code)
	assert.Contains(t, r.Detail, "nothing to go back to")

	// A revert leaves its substitute among those to go back to: a rollback is not to activate what is in force.
	worked()
	swap("x")
	worked()
	swap("bad")
	for range 3 {
		require.Zero(t, s.Type("t").applyStrategyOutcome(&protocol.StrategyOutcome{Type: "t", Seq: g.Seq,
			Failure: "trap"}).Code)
	}
	v, _ := s.Strategy("t")
	require.Equal(t, "x", v.Spec.Source)
	require.Equal(t, "b", v.Previous.Source)
	require.Zero(t, back().Code)
	v, _ = s.Strategy("t")
	assert.Equal(t, "b", v.Spec.Source)
	assert.Empty(t, v.Failure, "what an operator has chosen is nobody's substitute")
	assert.False(t, v.HasPrevious)
}

// A server that votes has every module that the cluster may need at once, each counted once.
func TestModules(t *testing.T) {
	s := &State{}
	assert.Empty(t, s.Modules())
	for _, n := range []sharding.TypeName{"t", "u"} {
		s.types = append(s.types, &Type{
			name: n,
			strategy: strategyState{
				Seq:      5,
				Spec:     specOf("a"),
				Good:     []protocol.StrategySpec{specOf("c"), specOf("b"), fallbackSpec},
				Shadow:   shadowState{Seq: 1, Spec: specOf("d")},
				Reverted: specOf("failed"),
			},
		})
	}
	want := [][32]byte{specOf("a").Digest, specOf("b").Digest, specOf("c").Digest, specOf("d").Digest}
	assert.Equal(t, want, s.Modules())
}

// internal/cluster/DESIGN.md: what a snapshot does not have is left out, so that one of a cluster
// that never had a shadow is as it always was; and such a one loads.
func TestSnapshotWithoutAShadow(t *testing.T) {
	s := NewState(Mutations{})
	for i, e := range []*protocol.Entry{
		{
			Kind:          protocol.KindCreateCluster,
			CreateCluster: &protocol.CreateCluster{ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: 5000}},
		},
		{
			Kind: protocol.KindRegister,
			Register: &protocol.RegisterNode{
				Member:  who("a"),
				Regions: []protocol.RegionInfo{{Type: "t", NumShards: 2, Hosts: true}},
			},
		},
		{Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{Type: "t", Spec: specOf("a")}},
	} {
		require.Zero(t, s.Apply(uint64(i+1), 0, e).Code)
	}
	b := snapshotOf(t, s)
	var form struct {
		Types []struct {
			Strategy map[int]cbor.RawMessage `cbor:"19,keyasint"`
		} `cbor:"16,keyasint"`
	}
	require.NoError(t, cbor.Unmarshal(b, &form))
	require.Len(t, form.Types, 1)
	require.Contains(t, form.Types[0].Strategy, 6)
	require.NotContains(t, form.Types[0].Strategy, 7)
	again := NewState(Mutations{})
	require.NoError(t, again.Restore(b))
	v, _ := again.Strategy("t")
	assert.Equal(t, ShadowView{}, v.Shadow)

	require.Zero(t, s.Apply(4, 0, &protocol.Entry{
		Kind:      protocol.KindSetShadow,
		Now:       77,
		SetShadow: &protocol.SetShadow{Type: "t", Spec: specOf("b"), Expect: 1},
	}).Code)
	require.NoError(t, again.Restore(snapshotOf(t, s)))
	v, _ = again.Strategy("t")
	assert.Equal(t, ShadowView{Seq: 1, Spec: specOf("b"), Set: 77}, v.Shadow)
}
