package scenario_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/strategies/hash"
)

// story has a question, two plays and another question, of which nothing is expected.
const story = `
nodes = 2
counts = [8, 0]
config.max_moves = 2
[[step]]
op = "rebalance"
events = [{ kind = "demand", rate = 3 }]
[[step]]
op = "play"
events = [{ round = 2, kind = "join", node = "c" }]
[[step]]
op = "play"
events = [{ round = 1, kind = "crash", node = "a" }]
[[step]]
op = "rebalance"
`

// Steps that are played are one run, whatever is expected; a question is a round.
func TestPlayIsOneRun(t *testing.T) {
	_, err := scenario.Parse("x.toml", []byte(story))
	require.ErrorContains(t, err, "nothing is expected")
	scenarios, err := scenario.Parse("x.toml", []byte(story), scenario.ToPlay)
	require.NoError(t, err)
	run, err := scenarios[0].Play(t.Context(), least(t))
	require.NoError(t, err)

	var events []string
	moves, homes := 0, 0
	for i, r := range run.Rounds {
		assert.Equal(t, i+1, r.Number)
		for _, e := range r.Events {
			assert.Equal(t, r.Number, e.Round)
			events = append(events, e.String())
		}
		moves, homes = moves+len(r.Moves), homes+len(r.Homes)
	}
	assert.Equal(t, []string{"demand: all at 3/s", "join c", "crash a"}, events)
	assert.Equal(t, []int{moves, homes}, []int{run.Moves, run.Homes})
	assert.Equal(t, []int{8, 0}, []int{run.Start[0].Shards, run.Start[1].Shards})
	assert.Equal(t, []int{6, 2}, []int{run.Rounds[0].Nodes[0].Shards, run.Rounds[0].Nodes[1].Shards}, "the question")
	assert.Len(t, run.Rounds[0].Moves, 2)
	crash := len(run.Rounds) - 4 // three quiet rounds, and the last question
	assert.Equal(t, "crash a", run.Rounds[crash-1].Events[0].String())
	assert.Equal(t, crash, run.Settled, "the last question has changed nothing")
	assert.Equal(t, []string{"b", "c"}, run.End.Nodes())
}

// A run of several tells what each has found: cycles, and the first failure.
func TestPlayOfOneThatOscillates(t *testing.T) {
	scenarios, err := scenario.Parse("x.toml",
		[]byte("nodes = 2\ncounts = [2, 2]\n[[step]]\nop = \"rebalance\"\n[[step]]\nop = \"play\"\nrounds = 6\n"),
		scenario.ToPlay)
	require.NoError(t, err)
	calls := 0
	run, err := scenarios[0].Play(t.Context(), lab.Native("flawed", flawed{calls: &calls}))
	require.NoError(t, err)
	assert.Equal(t, -1, run.Settled)
	require.Len(t, run.Cycles, 1)
	assert.Equal(t, lab.Cycle{From: 1, Length: 2}, run.Cycles[0])
	assert.Nil(t, run.Failed())
}

// What comes from no file is held against the same rules; an error names the key alone.
func TestFromTree(t *testing.T) {
	tree := map[string]any{"nodes": int64(2), "shards": int64(4), "op": "play",
		"events": []any{map[string]any{"round": int64(1), "kind": "crash", "node": "a"}}}
	s, err := scenario.FromTree("mine", tree)
	require.NoError(t, err)
	run, err := s.Play(t.Context(), lab.Native("hash", hash.Strategy{}))
	require.NoError(t, err)
	assert.Equal(t, 4, run.Homes)

	tree["evn"] = true
	_, err = scenario.FromTree("mine", tree)
	assert.EqualError(t, err, `evn: unknown key: did you mean "even"?`)
	delete(tree, "evn")
	tree["events"] = []any{map[string]any{"round": int64(1), "kind": "crash", "node": "a"},
		map[string]any{"round": int64(2), "kind": "crash", "node": "a"}}
	s, err = scenario.FromTree("mine", tree)
	require.NoError(t, err)
	_, err = s.Play(t.Context(), lab.Native("hash", hash.Strategy{}))
	assert.EqualError(t, err, `round 2: there is no node "a": the nodes are ["b"]`)
}

// The coordinator plays, and replaces a lost standby, with or without the key. No other scheduler can be chosen.
func TestSchedulerKey(t *testing.T) {
	const file = `
nodes = 3
owners = ["a"]
pinned = [[0, "a"]]
standby = ["b"]
%s
[[scenario]]
name = "a standby is lost"
op = "play"
events = [{ round = 2, kind = "crash", node = "b" }]
%s`
	const coordinator = `scheduler = "coordinator"`
	for _, keys := range [][2]string{{}, {coordinator, ""}, {"", coordinator}} {
		all, err := scenario.Parse("x.toml", fmt.Appendf(nil, file, keys[0], keys[1]), scenario.ToPlay)
		require.NoError(t, err)
		run, err := all[0].Play(t.Context(), harness.Native(t, "hash", hash.Strategy{}))
		require.NoError(t, err)
		c := run.Rounds[len(run.Rounds)-1].Nodes[1]
		assert.Positive(t, c.Standbys, keys)
	}
	for _, key := range []string{"scheduler = [1]", `scheduler = "legacy"`} {
		_, err := scenario.Parse("x.toml", fmt.Appendf(nil, file, key, ""), scenario.ToPlay)
		var wrong scenario.Errors
		require.ErrorAs(t, err, &wrong)
		assert.Equal(t, "scheduler", wrong[0].Key)
	}
}
