package workload

import (
	"crypto/sha256"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/leastshard"
)

func preset(t *testing.T, name string, keys map[string]any) Spec {
	t.Helper()
	s, ok := Preset(name)
	require.True(t, ok)
	for key, value := range keys {
		require.NoError(t, s.Set(key, value))
	}
	return s
}

func sum[T uint32 | uint64](values []T) (total float64) {
	for _, v := range values {
		total += float64(v)
	}
	return total
}

// Users' scenario files assert on these loads, so they must not change between platforms or releases.
func TestPresetsAreStable(t *testing.T) {
	h, withCallers := sha256.New(), sha256.New()
	for _, name := range Presets() {
		spec := preset(t, name, nil)
		load := spec.For(500)
		if spec.HasCallers() {
			run, err := lab.Simulate(t.Context(), lab.Native("leastshard", leastshard.Strategy{}),
				lab.NewCluster(3, 30).Even(), lab.Options{Rounds: 2, Workload: spec.For(30), Service: spec.Service(30)})
			require.NoError(t, err)
			end, err := run.End.Snapshot()
			require.NoError(t, err)
			l := end.Load
			require.Nil(t, l.Metrics)
			columns := fmt.Sprint(l.Entities, l.Rate, l.Bytes, l.Read, l.Write, l.RateFast, l.RateSlow, l.Work, l.Age)
			fmt.Fprintf(withCallers, "%v {%s} %v", *lab.ServedIn(run), columns, end.Nodes[0].Load.Delay)
			continue
		}
		for _, round := range []int{1, 5, 21} {
			actual, reported := load(round)
			fmt.Fprint(h, actual.Rate, actual.Bytes, reported.Rate, reported.Bytes, reported.Entities, reported.Write,
				reported.RateFast, reported.RateSlow, reported.Work)
		}
	}
	assert.Equal(t, "74cb69b295278f7c", fmt.Sprintf("%x", h.Sum(nil)[:8]))
	assert.Equal(t, "ee24305d0bcd55a6", fmt.Sprintf("%x", withCallers.Sum(nil)[:8]))
}

func TestPow(t *testing.T) {
	for _, x := range []float64{1, math.E, 17, 1e6} {
		for _, y := range []float64{-18, -1.1, 0, 0.5, 1, 3.99} {
			assert.InEpsilon(t, math.Pow(x, y), pow(x, y), 3e-4)
		}
	}
}

func TestPoisson(t *testing.T) {
	for _, mean := range []float64{0.2, 5, 29, 30, 1000} {
		r, total, squares := newRandom(1, arrivalStream, 1), 0.0, 0.0
		const n = 20_000
		for range n {
			x := r.poisson(mean)
			total, squares = total+x, squares+(x-mean)*(x-mean)
		}
		assert.InEpsilon(t, mean, total/n, 0.05)
		assert.InEpsilon(t, mean, squares/n, 0.05, "variance")
	}
}

func TestPresets(t *testing.T) {
	at := func(name string, round int, keys map[string]any) pluginapi.ShardLoads {
		actual, _ := preset(t, name, keys).For(200)(round)
		return actual
	}
	hot := func(l pluginapi.ShardLoads) (shards []int) {
		for shard, rate := range l.Rate {
			if rate > 500 {
				shards = append(shards, shard)
			}
		}
		return shards
	}
	const state = 200 * 64 << 20
	for _, name := range Presets() {
		assert.InEpsilon(t, 20_000, sum(at(name, 1, nil).Rate), 0.03, name)
		assert.InEpsilon(t, state, sum(at(name, 1, nil).Bytes), 0.001, name)
	}
	assert.Empty(t, hot(at("uniform", 5, nil)))
	assert.NotEqual(t, at("uniform", 1, nil).Rate, at("uniform", 1, map[string]any{"seed": int64(2)}).Rate)
	// The first of 20,000 entities has 1/H(20,000; 1.1) of the traffic.
	sparse, _ := preset(t, "zipf", map[string]any{"entities": int64(20_000)}).For(20_000)(1)
	assert.InEpsilon(t, 20_000/6.87, float64(slices.Max(sparse.Rate)), 0.05)
	assert.Greater(t, slices.Max(at("sizes", 1, nil).Bytes), uint64(5*64<<20))
	assert.Len(t, hot(at("bursts", 5, nil)), 4)
	assert.Empty(t, hot(at("bursts", 6, nil)))
	assert.Len(t, hot(at("hotspot", 1, nil)), 6)
	assert.Equal(t, hot(at("hotspot", 1, nil)), hot(at("hotspot", 20, nil)))
	assert.NotEqual(t, hot(at("hotspot", 20, nil)), hot(at("hotspot", 21, nil)))
	assert.InEpsilon(t, 1.3*state, sum(at("growth", 11, nil).Bytes), 0.001)
	assert.Nil(t, at("zipf", 1, map[string]any{"size_mib": int64(0)}).Bytes)
}

// The averages are right from the first round, are as noisy as a node's, and follow a shift at their own pace.
func TestAverages(t *testing.T) {
	light := preset(t, "uniform", map[string]any{"rate": int64(2000), "entities": int64(1_000_000)}).For(1000)
	_, first := light(1)
	assert.InEpsilon(t, 2000_000, sum(first.RateFast), 0.05)
	assert.InEpsilon(t, 2000_000, sum(first.RateSlow), 0.05)
	assert.InEpsilon(t, 2000*workPerMessage, sum(first.Work), 0.05)
	_, late := light(40)
	variance := 0.0
	for _, rate := range late.RateFast {
		variance += math.Pow(float64(rate)/1000-2, 2) / 1000
	}
	assert.InEpsilon(t, 2.0/10, variance, 0.15)
	_, again := light(1)
	assert.Equal(t, first, again)

	hot := preset(t, "hotspot", map[string]any{"hot_share": 1.0, "hot_shards": int64(1), "shift_every": int64(200)})
	_, shifted := hot.For(50)(205)
	shard := slices.Index(shifted.Rate, slices.Max(shifted.Rate))
	assert.InEpsilon(t, 20e6*(1-math.Exp(-10.0/5)), shifted.RateFast[shard], 0.01)
	assert.InEpsilon(t, 20e6*(1-math.Exp(-10.0/60)), shifted.RateSlow[shard], 0.01)
}

// No combination of limits gives a figure that means "unknown", and the manual has every key and preset.
func TestKeys(t *testing.T) {
	page, err := os.ReadFile("../../../docs/strategies/simulate.md")
	require.NoError(t, err)
	for _, name := range slices.Concat(Keys(), Presets()) {
		assert.Contains(t, string(page), "| `"+name+"`")
	}
	s := preset(t, DefaultPreset, nil)
	for _, k := range keys {
		for _, bad := range []any{int64(k.least) - 1, int64(k.most) + 1, math.NaN(), "1"} {
			assert.Error(t, s.Set(k.name, bad), k.name)
		}
		require.NoError(t, s.Set(k.name, int64(k.most)))
	}
	require.NoError(t, s.Set("entities", int64(1)))
	require.NoError(t, s.Set("burst_every", int64(100)))
	actual, reported := s.For(2)(100)
	assert.EqualValues(t, pluginapi.UnknownLoad-1, slices.Max(actual.Rate))
	assert.EqualValues(t, pluginapi.UnknownLoad-1, slices.Max(reported.Write))
	assert.EqualValues(t, pluginapi.UnknownLoad-1, slices.Max(reported.RateSlow))
	assert.EqualValues(t, uint64(mostBytes), slices.Max(actual.Bytes))
}

func TestRank(t *testing.T) {
	score := func(mean float64, copied uint64, moves int) Score {
		return Score{Imbalance: &Imbalance{Mean: mean}, Cost: mean, Copied: copied, Moves: moves}
	}
	failed, unowned := score(1, 0, 0), score(1, 0, 0)
	failed.Failures, unowned.Unowned = 1, 1
	for name, tc := range map[string]struct {
		scores []Score
		want   []int
	}{
		"cost first":           {[]Score{score(1.17, 0, 0), score(1.14, 9, 9)}, []int{2, 1}},
		"then bytes":           {[]Score{score(1.096, 9, 0), score(1.104, 8, 9)}, []int{2, 1}},
		"then moves":           {[]Score{score(1.096, 0, 9), score(1.104, 0, 8)}, []int{2, 1}},
		"tie":                  {[]Score{score(2, 0, 0), score(1.1, 1, 1), score(1.1, 1, 1)}, []int{3, 1, 1}},
		"failure is not cheap": {[]Score{failed, unowned, {}, score(3, 9, 9)}, []int{0, 0, 0, 1}},
	} {
		assert.Equal(t, tc.want, Rank(tc.scores), name)
	}
}

func TestScoreOf(t *testing.T) {
	run := &lab.Run{Rounds: []lab.Round{
		{Moves: make([]lab.Move, 9)}, // of a step without a workload
		{Load: &lab.RoundLoad{Unowned: 2}},
		{Load: &lab.RoundLoad{Traffic: 2, Bytes: 1, Stored: 5, Copied: 3, Undone: 1}, Moves: make([]lab.Move, 2)},
		{Load: &lab.RoundLoad{Traffic: 1, Bytes: 1.5, Stored: 7}, Failures: []string{"trap"}},
	}}
	assert.Equal(t, Score{Imbalance: &Imbalance{1.75, 2, 1.5}, Traffic: &Imbalance{1.5, 2, 1},
		Bytes: &Imbalance{1.25, 1.5, 1.5}, Moves: 4, Undone: 2, Copied: 6, Stored: 14, Failures: 2, Unowned: 2,
		rounds: 6},
		ScoreOf(run, run))
}

func encode(t *testing.T, inputs ...string) (out [][]byte) {
	t.Helper()
	for _, text := range inputs {
		file, err := snapshotfile.Parse([]byte(text))
		require.NoError(t, err)
		out = append(out, pluginapi.AppendInput(nil, pluginapi.OpRebalance, &file.Snapshot, nil))
	}
	return out
}

// Records give the load and the events, but only the first gives the placement.
func TestRecorded(t *testing.T) {
	c, o, err := Recorded(encode(t,
		`{"nodes":[{"name":"a","load":{"cpu":900}},"b"],"owners":["a","a","b"],"load":{"rate":[1,2,3]}}`,
		`{"nodes":["a","b",{"name":"c","state":"joining"}],"owners":["b","a",null],"load":{"rate":[0,0,null]}}`,
		`{"nodes":[{"name":"a","weight":200},{"name":"b","state":"draining"},"c"],"owners":["b","a","c"],
			"pinned":[[1,"c"]],"load":{"rate":[0,5,6]}}`,
		`{"nodes":[{"name":"a","weight":200},"c"],"owners":["a","a","c"],"pinned":[[1,"c"]]}`))
	require.NoError(t, err)
	var events []string
	for _, e := range o.Events {
		events = append(events, fmt.Sprint(e.Round, " ", e))
	}
	assert.Equal(t, []string{"2 join c", "2 unreachable c", "3 weigh a 200", "3 drain b", "3 up c", "3 unpin all",
		"3 pin to c 1: 1", "4 crash b"}, events)
	for range 2 { // as for two strategies
		for i, want := range [][]uint32{{1, 2, 3}, {1, 0, 3}, {0, 5, 6}, {0, 5, 6}} {
			actual, _ := o.Workload(i + 1)
			assert.Equal(t, want, actual.Rate, "round %d", i+1)
		}
	}
	run, err := lab.Simulate(t.Context(), lab.Native("leastshard", leastshard.Strategy{}), c, o)
	require.NoError(t, err)
	assert.Equal(t, 2, run.Rounds[1].Nodes[0].Shards, "the recorded move of shard 0 is not made")
	end, err := run.End.Snapshot()
	require.NoError(t, err)
	assert.False(t, end.Nodes[0].Load.CPU.Known)

	_, _, err = Recorded(encode(t, `{"nodes":["a"],"owners":["a"]}`, `{"nodes":["a"],"owners":["a","a"]}`))
	assert.EqualError(t, err, "input 2 of 2: it has 2 shards, the one before has 1")
	_, _, err = Recorded([][]byte{{0xff}})
	assert.ErrorContains(t, err, "input 1 of 1: ")
}

// Rates below one message a second are judged by the fast average, and strategies see the recorded averages.
func TestRecordedAverages(t *testing.T) {
	const input = `{"nodes":["a","b"],"owners":["a","b"],
		"load":{"rate":[0,1],"rate_fast":[300,100],"rate_slow":[250,150],"work":[7,8],"age":[50,60]}}`
	c, o, err := Recorded(encode(t, input, input))
	require.NoError(t, err)
	c.Limit(0)
	run, err := lab.Simulate(t.Context(), lab.Native("leastshard", leastshard.Strategy{}), c.Capacity(300, "a"), o)
	require.NoError(t, err)
	assert.Equal(t, 1.0, run.Rounds[1].Load.Traffic)
	end, err := run.End.Snapshot()
	require.NoError(t, err)
	assert.Equal(t, pluginapi.ShardLoads{Rate: []uint32{0, 1}, RateFast: []uint32{300, 100},
		RateSlow: []uint32{250, 150}, Work: []uint32{7, 8}, Age: []uint32{52, 62}}, end.Load)
}

func TestMetricsChangeNoOtherLoad(t *testing.T) {
	s := preset(t, "zipf", nil)
	_, plain := s.For(40)(30)
	s.Metrics = []string{"cost", "heap"}
	_, load := s.For(40)(30)
	assert.NotEqual(t, load.Metric("cost"), load.Metric("heap"))
	assert.InEpsilon(t, 40*meanLevel, sum(load.Metric("cost")), 0.6)
	load.Metrics = nil
	assert.Equal(t, plain, load)
}

func TestRecordedMetricsKeepTheirLastValue(t *testing.T) {
	input := func(load string) string {
		return `{"nodes":[{"name":"a","load":{"metrics":{"heap":1}}}],"owners":["a","a"],"load":{` + load + `}}`
	}
	c, o, err := Recorded(encode(t, input(``), input(`"metrics":{"cost":[4,null]}`),
		input(`"metrics":{"cost":[null,0]}`)))
	require.NoError(t, err)
	const unknown = pluginapi.UnknownLoad
	for k, want := range [][]uint32{{unknown, unknown}, {4, unknown}, {4, 0}} {
		_, load := o.Workload(k + 1)
		assert.Equal(t, want, load.Metric("cost"))
	}
	start, err := c.Snapshot()
	require.NoError(t, err)
	assert.Empty(t, start.Nodes[0].Metrics, "they depend on the recorded placement")
}
