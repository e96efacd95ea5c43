package decision_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
)

// replicated is snapshot with the candidate e added. Each shard has a standby on c, shard 0 a second one on b, and
// shard 5 one that is joining on d.
func replicated() *pluginapi.Snapshot {
	const none = pluginapi.NoOwner
	s := snapshot()
	s.Nodes, s.Candidates = append(s.Nodes, pluginapi.Node{Name: "e"}), append(s.Candidates, 4)
	s.Standby = []uint32{2, 2, 2, 2, 2, 2, 2}
	s.Standby2 = []uint32{1, none, none, none, none, none, none}
	s.Joining = []pluginapi.Pin{{Shard: 5, Node: 3}}
	return s
}

func standbyMoves(triples ...[3]int) (moves []pluginapi.StandbyMove) {
	for _, m := range triples {
		moves = append(moves, pluginapi.StandbyMove{Shard: uint32(m[0]), From: m[1], To: m[2]})
	}
	return moves
}

func TestBadStandbyMoves(t *testing.T) {
	var checker decision.Checker // shared, so that no case may leave anything behind
	for _, c := range []struct {
		moves [][3]int
		rule  decision.Rule
		says  string
	}{
		{[][3]int{{7, 2, 3}}, decision.UnknownShard, "standby move 0: shard 7: the type has shards 0 to 6"},
		{[][3]int{{1, 2, 3}}, decision.Busy, "shard 1 is in handoff"},
		{[][3]int{{2, 2, 3}}, decision.Waiting, "shard 2 waits"},
		{[][3]int{{4, 2, 3}}, decision.Homeless, "shard 4 has no owner"},
		{[][3]int{{6, 2, 3}}, decision.OwnerMoved, "the owner of shard 6 is moved"},
		{[][3]int{{0, -1, 3}}, decision.NotStandby, "from node -1: there are nodes 0 to 4"},
		{[][3]int{{0, 5, 3}}, decision.NotStandby, "from node 5"},
		{[][3]int{{0, 0, 3}}, decision.NotStandby, "a holds no in-sync standby of shard 0"},
		{[][3]int{{5, 3, 4}}, decision.NotStandby, "d holds no in-sync standby of shard 5"},
		{[][3]int{{0, 2, 5}}, decision.UnknownNode, "to node 5"},
		{[][3]int{{0, 1, 2}}, decision.NotCandidate, "to c: that node is no candidate"},
		{[][3]int{{0, 2, 0}}, decision.HasReplica, "a would hold two replicas of shard 0"},
		{[][3]int{{0, 2, 1}}, decision.HasReplica, "b would hold"},
		{[][3]int{{5, 2, 3}}, decision.HasReplica, "d would hold"},
		{[][3]int{{0, 2, 3}, {0, 1, 3}}, decision.HasReplica, "standby move 1: d would hold"},
		{[][3]int{{0, 2, 3}, {0, 2, 4}}, decision.Duplicate, "the standby of shard 0 on c is moved twice"},
	} {
		s := replicated()
		s.MaxMoves = 1 // what is beyond the limit is checked too
		got, err := checker.StandbyMoves(s,
			pluginapi.Plan{Moves: []pluginapi.Move{{Shard: 6, Target: 0}}, Standbys: standbyMoves(c.moves...)})
		require.Nil(t, got)
		var e *decision.Error
		require.ErrorAs(t, err, &e, "%v", c.moves)
		require.Equal(t, c.rule, e.Rule, "%v", c.moves)
		require.Equal(t, len(c.moves)-1, e.Index)
		require.ErrorContains(t, e, c.says)
	}
	_, err := checker.StandbyMoves(snapshot(), pluginapi.Plan{Standbys: standbyMoves([3]int{0, 1, 3})})
	require.ErrorContains(t, err, "no in-sync standby", "a type without replicas")
}

// Both standbys of a shard may move, and those of a pinned shard. The limit never turns a list into nil, which would
// hand the standbys back to the host.
func TestGoodStandbyMoves(t *testing.T) {
	s, moves := replicated(), standbyMoves([3]int{3, 2, 1}, [3]int{0, 2, 3}, [3]int{0, 1, 4})
	for limit := range 5 {
		s.MaxMoves = uint64(limit)
		got, err := decision.CheckStandbyMoves(s, pluginapi.Plan{Standbys: moves})
		require.NoError(t, err)
		require.Equal(t, moves[:min(limit, 3)], got)
	}
	for _, none := range [][]pluginapi.StandbyMove{nil, {}} {
		got, err := decision.CheckStandbyMoves(s, pluginapi.Plan{Standbys: none})
		require.NoError(t, err)
		require.Equal(t, none, got)
	}
}

func TestStandbyHomes(t *testing.T) {
	check := func(standbys ...[]int) error {
		return decision.CheckStandbyHomes(replicated(), []uint32{4, 0},
			pluginapi.Homes{Nodes: []int{pluginapi.NoTarget, 1}, Standbys: standbys})
	}
	require.NoError(t, check())
	require.NoError(t, check(nil, []int{0, 3}))
	require.NoError(t, check([]int{1}, nil))
	require.ErrorContains(t, check(nil), "1 lists of standbys for 2 shards")
	for says, standbys := range map[string][]int{
		"shard 0 has 3 standbys":               {0, 3, 4},
		"shard 0 to node -1":                   {pluginapi.NoTarget},
		"shard 0 to c: that node is no":        {0, 2},
		"b would hold two replicas of shard 0": {1},
		"d would hold two replicas of shard 0": {3, 3},
	} {
		require.ErrorContains(t, check(nil, standbys), "standbys 1: "+says)
	}
}
