package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// smallStrategy loads faster than a module in Go.
const smallStrategy = "../../plugins-examples/wat/round-robin.wasm"

func TestTraceFlags(t *testing.T) {
	file := filepath.Join(t.TempDir(), "trace.csv")
	const text = "when;user;part\n0;ada:1;0\n1;ada:2;4\n2;ada:3;0\n3;bob:1;0\n"
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	type key struct {
		Key   string
		Share float64
	}
	type summary struct {
		Rounds, Shards int
		BusiestKeys    []key
	}
	for _, command := range [][]string{{"simulate", smallStrategy}, {"compare", smallStrategy, smallStrategy}} {
		run := func(code int, args ...string) summary {
			line := append(append([]string{"strategy"}, command...), "--json", "--trace", file)
			out, _ := drover(t, code, append(line, args...)...)
			var result struct{ Trace summary }
			if code == 0 {
				require.NoError(t, json.Unmarshal([]byte(out), &result))
			}
			return result.Trace
		}
		assert.Equal(t, summary{2, 8, []key{{"ada", 0.75}, {"bob", 0.25}}},
			run(0, "--trace-columns", "time=when,entity=user", "--key-separator", ":", "--shards", "8"))
		assert.Equal(t, summary{1, 5, []key{}}, run(0, "--trace-columns", "time=when,shard=part", "--rounds", "1"))
		run(2)
		run(2, "--trace-columns", "time=when,shard=part", "--shards", "4")
		run(2, "--trace-columns", "time=when,shard=part", "--workload", "zipf")
		drover(t, 2, append(append([]string{"strategy"}, command...), "--key-separator", ":")...)
	}
}

func TestCompareScenariosWithASeed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "s.toml")
	scores := func(workload string, args ...string) string {
		text := "nodes = 3\nshards = 30\nop = 'play'\nrounds = 3\nworkload = { preset = 'zipf'" + workload + " }\n"
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		line := []string{"strategy", "compare", smallStrategy, smallStrategy, "--json", "--scenarios", file}
		out, _ := drover(t, 0, append(line, args...)...)
		return out
	}
	assert.NotEqual(t, scores(""), scores("", "--seed", "7"))
	assert.Equal(t, scores(", seed = 7"), scores("", "--seed", "7"))
	assert.Equal(t, scores(", seed = 7"), scores(", seed = 5", "--seed", "3"))
}
