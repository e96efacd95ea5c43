package host_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
)

// scripted always gives the same answers.
type scripted struct {
	homes pluginapi.Homes
	plan  pluginapi.Plan
}

func (s scripted) Allocate(*pluginapi.Snapshot, []uint32) (pluginapi.Homes, error) {
	return s.homes, nil
}
func (s scripted) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) { return s.plan, nil }

// A decision holds the standbys of an answer, checked and within the limit.
func TestDecisionsHoldStandbys(t *testing.T) {
	snap := cluster(4, 3)
	snap.Standby, snap.MaxMoves = []uint32{1, 2, 0}, 1
	native := func(impl scripted) *host.Strategy {
		s, err := host.NewNative("scripted", impl, nil)
		require.NoError(t, err)
		return s
	}
	rebalance := func(p pluginapi.Plan) host.Decision { return native(scripted{plan: p}).Rebalance(t.Context(), snap) }
	moves := []pluginapi.StandbyMove{{Shard: 0, From: 1, To: 3}, {Shard: 1, From: 2, To: 3}}

	d := rebalance(pluginapi.Plan{Standbys: moves})
	require.NoError(t, d.Err)
	require.Equal(t, moves[:1], d.Plan.Standbys)
	require.NotZero(t, d.InputDigest, "the moves name the record that they follow from")
	require.Nil(t, rebalance(pluginapi.Plan{}).Plan.Standbys)
	require.NotNil(t, rebalance(pluginapi.Plan{Standbys: moves[:0]}).Plan.Standbys)
	d = rebalance(pluginapi.Plan{
		Standbys: moves, Moves: []pluginapi.Move{{Shard: 2, Target: 3}, {Shard: 1, Target: 0}},
	})
	require.ErrorIs(t, d.Err, host.ErrOutput)
	require.ErrorContains(t, d.Err, "standby move 1: the owner of shard 1 is moved")

	allocate := func(standbys ...int) host.Decision {
		homes := pluginapi.Homes{Nodes: []int{1}, Standbys: [][]int{standbys}}
		return native(scripted{homes: homes}).Allocate(t.Context(), snap, []uint32{0})
	}
	require.Equal(t, [][]int{{3, 2}}, allocate(3, 2).Homes.Standbys)
	require.ErrorIs(t, allocate(1).Err, host.ErrOutput)
}
