package host_test

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
)

// probeGoal returns the goal that testdata/probe/goal.* should state. It carries the values of the configuration.
func probeGoal(s *pluginapi.Snapshot) (*pluginapi.Goal, error) {
	i, errInt := s.Config.Int("i", -3)
	f, errFloat := s.Config.Float("f", -1.1)
	share, errShare := s.Config.Share("s", 7)
	limits, errLimits := s.Config.MoveLimits()
	list, errList := s.Config.Strings("l", []string{"a", "b"})
	table, errTable := s.Config.Table("t")
	keys, errKeys := table.Keys()
	for _, key := range keys {
		text, err := table.String(key, "")
		if err != nil {
			return nil, err
		}
		list = append(list, text)
	}
	g := &pluginapi.Goal{
		Measure: []pluginapi.Measure{"", "shards", "traffic", "bytes", "none"}[s.Seed%5],
		Above:   uint64(i), Below: math.Float64bits(f), Hashed: s.Seed&1 != 0, OwnStandbys: s.Seed&2 != 0,
		Violations: list[:min(len(list), pluginapi.MaxViolations)],
	}
	g.Shares = s.Shares(func(node, shards int) uint64 {
		return uint64(shards)*1000/(s.Nodes[node].Weight+1) + min(uint64(shards)/(s.Seed%50+1), 1)<<60
	})
	p, others := s.Placement(), make([]uint64, len(s.Nodes))
	copy(others, s.OtherShards(p))
	for shard := range s.Owners {
		g.Costs = append(g.Costs, uint64(share)+uint64(s.MoveLimit(p.Homed, limits))+others[shard%len(others)])
		g.Costs[shard] += s.Nodes[shard%len(others)].Metric("größe").Or(math.MaxUint64)
		if values := s.Load.Metric("größe"); values != nil {
			g.Metric, g.Costs[shard] = "größe", g.Costs[shard]+uint64(values[shard])
		}
		if shard%2 == 1 {
			g.Fixed = append(g.Fixed, uint32(shard))
		} else {
			g.Misplaced(p, uint32(shard), "é")
		}
	}
	return g, cmp.Or(errInt, errFloat, errShare, errLimits, errList, errTable, errKeys)
}

// statesGoals checks that an SDK states the same goals as pluginapi, and reads and refuses the same configurations.
func statesGoals(t *testing.T, g *bareGuest) {
	same := func(s *pluginapi.Snapshot) {
		t.Helper()
		s.MaxMoves = math.MaxUint32
		want, wrong := probeGoal(s)
		input := pluginapi.AppendInput(nil, pluginapi.OpRebalance, s, nil)
		got, err := pluginapi.DecodeGoal(g.ask("drover_goal", input), s)
		if wrong == nil {
			require.NoError(t, err)
			require.Equal(t, want, got, "%+v", s)
			return
		}
		var failed *pluginapi.Failure
		require.ErrorAs(t, err, &failed, "%v", wrong)
		message, _, _ := strings.Cut(wrong.Error(), ", got")
		require.Equal(t, message, failed.Message)
	}
	for _, value := range []any{
		nil, true, "x", 0, 1, -1, int64(math.MinInt64), int64(math.MaxInt64), uint64(math.MaxUint64),
		0.29, 0.4, 3.0, -1e300, 5e-324, math.Inf(1), math.NaN(),
		[]any{}, []any{"", "é,"}, []any{"a", 1}, slices.Repeat([]any{"many"}, 30),
		map[string]any{}, map[string]any{"größe": "x", "z": "y"}, map[string]any{"z": []any{0.5}},
	} {
		for _, key := range []string{"i", "f", "s", "l", "t", "max_moves", "max_moves_share"} {
			s := cluster(3, 5)
			config, err := pluginapi.NewConfig(map[string]any{key: value, "a": map[string]any{key: 1.5}})
			require.NoError(t, err)
			s.Config = config
			same(s)
		}
	}
	r := rand.New(rand.NewPCG(12, 0))
	for range 300 {
		s, _ := answers.Random(r)
		s.Seed = r.Uint64()
		for i := r.IntN(2); i < len(s.Nodes); i++ {
			s.Nodes[i].Load.Shards = pluginapi.Known(r.Uint64N(100))
			metrics := []pluginapi.NodeMetric{{Name: "a", Value: 1}, {Name: "größe", Value: r.Uint64N(3)}}
			s.Nodes[i].Metrics = metrics[:i%3]
		}
		if len(s.Owners) > 0 { // the owners serve as figures, of which some are 0 and some unknown
			s.Load.Metrics = []pluginapi.ShardMetric{
				{Name: "a", Values: make([]uint32, len(s.Owners))}, {Name: "größe", Values: s.Owners},
			}[:r.IntN(3)]
		}
		same(s)
	}
	require.ElementsMatch(t, []pluginapi.ConfigKey{
		{Key: "i", Type: "int", Default: int64(-3)}, {Key: "f", Type: "float", Default: -1.1},
		{Key: "l", Type: "list", Default: []any{"a", "b"}}, {Key: "t", Type: "table", Default: map[string]any{}},
	}, g.description().Config)
}

// statesNoGoal checks a strategy that knows nothing of goals.
func statesNoGoal(t *testing.T, g *bareGuest) {
	if g.function("drover_goal") == nil {
		return
	}
	input := pluginapi.AppendInput(nil, pluginapi.OpRebalance, cluster(3, 5), nil)
	require.Equal(t, pluginapi.AppendGoal(nil, nil), g.ask("drover_goal", input))
}

func (g *bareGuest) description() pluginapi.Description {
	described, err := g.function("drover_describe").Call(g.t.Context())
	require.NoError(g.t, err)
	answer, _ := g.mod.Memory().Read(uint32(described[0]>>32), uint32(described[0]))
	d, err := pluginapi.DecodeDescription(answer)
	require.NoError(g.t, err)
	return d
}
