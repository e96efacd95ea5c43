package harness_test

import (
	"encoding/binary"
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// counting adds a byte to its memo in each rebalance, and fails once it has four.
type counting struct{ pluginapi.OneByOne }

func (counting) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	if len(s.Memo) == 4 {
		return pluginapi.Plan{}, errors.New("enough")
	}
	return pluginapi.Plan{Memo: append([]byte{1}, s.Memo...)}, nil
}

func memoOf(t *testing.T, c *harness.Cluster) []byte {
	s, err := c.Snapshot()
	require.NoError(t, err)
	return s.Memo
}

// The memo goes from round to round and from an answer to the next cluster. A failure clears it.
func TestMemoIsCarried(t *testing.T) {
	s, c := harness.Native(t, "counting", counting{}), harness.NewCluster(2, 4).AllOn("a")
	for rounds, want := range map[int]int{1: 1, 4: 4, 5: 0, 7: 2} {
		run, err := lab.Simulate(t.Context(), s, c, lab.Options{Rounds: rounds, Quiet: 100})
		require.NoError(t, err)
		assert.Len(t, memoOf(t, run.End), want, "after %d rounds", rounds)
	}
	a, err := s.Rebalance(t.Context(), c.Memo([]byte{7}))
	require.NoError(t, err)
	assert.Equal(t, []byte{1, 7}, memoOf(t, c.After(a)))
}

// waiting moves shard 0 to the second node ten seconds after its first call. Its memo holds that time, and with ticks
// also changes in every call.
type waiting struct {
	pluginapi.OneByOne
	ticks bool
}

func (w waiting) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	since := s.Now
	if len(s.Memo) > 0 {
		since = binary.LittleEndian.Uint64(s.Memo)
	}
	plan := pluginapi.Plan{Memo: binary.LittleEndian.AppendUint64(nil, since)}
	if w.ticks {
		plan.Memo = binary.LittleEndian.AppendUint64(plan.Memo, s.Now)
	}
	if s.Now >= since+20_000 && s.OwnerOf(0) == 0 {
		plan.Moves = []pluginapi.Move{{Shard: 0, Target: 1}}
	}
	return plan, nil
}

// A strategy with a memo may be waiting, so quiet rounds end a simulation much later. They still end it.
func TestStrategyThatWaitsByItsMemo(t *testing.T) {
	for _, ticks := range []bool{false, true} {
		s, c := harness.Native(t, "waiting", waiting{ticks: ticks}), harness.NewCluster(2, 4).AllOn("a")
		for rounds, played := range map[int]int{50: 50, 100_000: 111} {
			run, err := lab.Simulate(t.Context(), s, c, lab.Options{Rounds: rounds})
			require.NoError(t, err)
			assert.Equal(t, []int{11, 1, played}, []int{run.Settled, run.Moves, len(run.Rounds)})
		}
		run, err := lab.Simulate(t.Context(), s, c, lab.Options{Rounds: 200, MemoQuiet: math.MaxInt})
		require.NoError(t, err)
		assert.Len(t, run.Rounds, 200)
		assert.True(t, run.Memo)
		assert.NoError(t, s.Settles(t.Context(), c, 11))
		assert.Error(t, s.Settles(t.Context(), c, 9))
	}
}

func TestBacktestGivesAStrategyItsOwnMemo(t *testing.T) {
	snap, err := harness.NewCluster(2, 4).AllOn("a").Memo([]byte{7}).Snapshot()
	require.NoError(t, err)
	rec := &host.Record{Op: pluginapi.OpRebalance, Input: pluginapi.AppendInput(nil, pluginapi.OpRebalance, snap, nil),
		Output: pluginapi.AppendPlan(nil, &pluginapi.Plan{Memo: []byte{8}})}
	s := harness.Native(t, "counting", counting{})
	for _, want := range [][]byte{{1}, {1, 1}} {
		b, err := s.Backtest(t.Context(), rec, nil)
		require.NoError(t, err)
		assert.Equal(t, lab.Agrees, b.Judgement)
		assert.Equal(t, want, b.Candidate.Memo)
	}
}

// A trace plays through the Go API, and from a scenario that names it relative to its own file.
func TestTrace(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"orders.csv": "time,entity,count\n0,ada:1,5\n1,ada:2,5\n2,ada:3,5\n3,ada:4,5\n",
		"orders.toml": `nodes = 2
shards = 8
even = true
op = "play"
workload = { trace = "orders.csv", key_separator = ":" }
expect = { traffic_imbalance_at_most = 1 }`,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	s := harness.Native(t, "counting", counting{})
	o := harness.Trace(t, filepath.Join(dir, "orders.csv"), 8, ":")
	run, err := lab.Simulate(t.Context(), s, harness.NewCluster(2, 8).AllOn("a"), o)
	require.NoError(t, err)
	require.Len(t, run.Rounds, 2)
	assert.EqualValues(t, 5, run.Rounds[1].Nodes[0].Rate)
	assert.Equal(t, 1.0, run.Rounds[1].Load.Traffic, "one shard has all")
	harness.Scenarios(t, s, filepath.Join(dir, "*.toml"))
}
