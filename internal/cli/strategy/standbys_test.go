package strategy

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
)

func replicated(t *testing.T) *pluginapi.Snapshot {
	s, err := lab.NewCluster(4, 2).AllOn("a").Standby("b", 0, 1).Snapshot()
	require.NoError(t, err)
	return s
}

func TestRunShowsStandbys(t *testing.T) {
	s := replicated(t)
	moves := []pluginapi.StandbyMove{{Shard: 1, From: 1, To: 2}}
	for _, c := range []struct {
		decision   *decisionView
		text, json string
	}{
		{decideMoves(s, pluginapi.Plan{}), "\n0 moves\n", `{"moves":[],"reason":null}`},
		{decideMoves(s, pluginapi.Plan{Standbys: moves[:0]}), "\n0 moves\n\n0 standby moves\n",
			`{"moves":[],"reason":null,"standbys":[]}`},
		{decideMoves(s, pluginapi.Plan{Standbys: moves}), "\n0 moves\n\n1 standby move\n  shard 1  b → c\n",
			`{"moves":[],"reason":null,"standbys":[{"shard":1,"from":"b","to":"c"}]}`},
		{decideHomes(s, []uint32{1}, pluginapi.Homes{Nodes: []int{2}, Standbys: [][]int{{3, 0}}}),
			"\n1 allocation\n  shard 1  c (standbys: d, a)\n",
			`{"homes":[{"shard":1,"node":"c","reason":null,"standbys":["d","a"]}],"reason":null}`},
	} {
		var b strings.Builder
		c.decision.print(&b)
		require.Equal(t, c.text, b.String())
		text, err := json.Marshal(c.decision)
		require.NoError(t, err)
		require.JSONEq(t, c.json, string(text))
	}
}

// movesStandbys is a strategy that answers every rebalance with these moves.
type movesStandbys []pluginapi.StandbyMove

func (movesStandbys) Allocate(*pluginapi.Snapshot, []uint32) (pluginapi.Homes, error) {
	return pluginapi.Homes{}, nil
}

func (m movesStandbys) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) {
	return pluginapi.Plan{Standbys: m}, nil
}

func TestBacktestComparesStandbys(t *testing.T) {
	x, y := pluginapi.StandbyMove{Shard: 0, From: 1, To: 2}, pluginapi.StandbyMove{Shard: 1, From: 1, To: 2}
	old, err := host.NewNative("old", movesStandbys{x, y}, nil)
	require.NoError(t, err)
	e := records.Entry{Record: old.Call(t.Context(), pluginapi.OpRebalance, replicated(t), nil, 0).Record}
	var res BacktestResult
	for _, s := range []movesStandbys{{y, x}, {x, {Shard: 1, From: 1, To: 3}}} {
		require.NoError(t, res.take(t.Context(), lab.Native("new", s), e, nil))
	}
	var b strings.Builder
	require.NoError(t, res.print(&b, "new"))
	require.Contains(t, b.String(), "1 the same, 1 different")
	require.Regexp(t, `standby moves +4 +4\n`, b.String())
	require.Contains(t, b.String(), "  standby of shard 1 on b: only the recording moves it to c\n"+
		"  standby of shard 1 on b: only new moves it to d\n")
}

func TestShadowShowsStandbys(t *testing.T) {
	var b strings.Builder
	differenceText(&b, &spec.DifferenceView{Op: "rebalance", Standbys: &spec.StandbyDifferenceView{
		Shadow: []spec.MoveView{{Shard: 3, From: "b", To: "c\x1b"}}}})
	require.Regexp(t, `\nSTANDBY OF +FROM +TO +ONLY BY\n3 +b +\S+ +shadow\n$`, b.String())
	require.NotContains(t, b.String(), "\x1b")
	require.NotContains(t, b.String(), "SHARD", "no owner differs")
}
