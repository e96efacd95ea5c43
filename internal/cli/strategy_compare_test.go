package cli

import (
	"encoding/json"
	"encoding/xml"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
)

// recordOf is a rebalance call of builtin:hash. Compare does not read its output.
func recordOf(t *testing.T, typ, input string) *host.Record {
	t.Helper()
	in, err := snapshotfile.Parse([]byte(input))
	require.NoError(t, err)
	return &host.Record{Strategy: "builtin:hash", Type: typ, Op: pluginapi.OpRebalance,
		Input: pluginapi.AppendInput(nil, pluginapi.OpRebalance, &in.Snapshot, nil)}
}

// Recorded load can be played on another number of nodes, and with events.
func TestRecordsOnAChangedCluster(t *testing.T) {
	call := recordOf(t, "kv", `{"nodes":["a","b"],"owners":["a","a","a","b","b","b"],"load":{"rate":[1,1,1,1,1,1]}}`)
	dir, small := t.TempDir(), "../../plugins-examples/c/zone-spread.wasm"
	write(t, dir, call, call, call, call)
	simulate := func(code int, args ...string) string {
		out, errs := drover(t, code, append([]string{"strategy", "simulate", small, "--records", dir}, args...)...)
		return out + errs
	}
	owners := func(args ...string) map[string]int {
		var run struct {
			Rounds []struct{ Nodes []lab.NodeShare }
		}
		require.NoError(t, json.Unmarshal([]byte(simulate(0, append(args, "--json")...)), &run))
		counts := map[string]int{}
		for _, n := range run.Rounds[3].Nodes {
			counts[n.Node] = n.Shards
		}
		return counts
	}
	assert.Equal(t, map[string]int{"a": 3, "b": 3}, owners())
	assert.Equal(t, map[string]int{"a": 6}, owners("--nodes", "1"))
	assert.Equal(t, map[string]int{"b": 3, "c": 3}, owners("--nodes", "3", "--event", "2 crash a"))
	assert.Contains(t, simulate(2, "--nodes", "x,y"), "want a number")
	assert.Contains(t, simulate(2, "--event", "5 crash a"), "never reached")
	out, _ := drover(t, 0, "strategy", "compare", small, small, "--records", dir, "--nodes", "3")
	assert.Contains(t, out, "Played 4 rebalance calls")
}

// On recorded load, each strategy lives with its own moves, and the last line is the command for that type.
func TestCompareRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	// hash moves shards 0, 2 and 4 to a, which gives it most of the traffic; leastshard moves nothing.
	busy := recordOf(t, "a<b", `{"nodes":["a","b"],"owners":["a","a","a","b","b","b"],
		"load":{"rate":[20,10,10,10,20,10],"bytes":[0,1024,0,0,1024,0],"entities":[0,1,0,0,1,0]}}`)
	shadow := *busy
	shadow.Shadow = true
	even := recordOf(t, "even", `{"nodes":["a","b"],"owners":["a","b"],
		"load":{"rate":[1,1],"bytes":[0,9],"entities":[1,1]}}`)
	dir := t.TempDir()
	write(t, dir, busy, &shadow, busy, even, recordOf(t, "idle", `{"nodes":["a"],"owners":["a"]}`), busy)
	small := "../../host/testdata/guests/leastshard.wasm" // loads faster than a module in Go
	compare := func(code int, args ...string) (out, errs string) {
		line := []string{"strategy", "compare", "builtin:hash", small, "--records"}
		return drover(t, code, append(line, args...)...)
	}

	svg := filepath.Join(dir, "out.svg")
	out, errs := compare(0, dir, "--type", "a<b", "--out", svg)
	assert.Contains(t, out, "Played 3 rebalance calls of type a<b")
	assert.Regexp(t, `1 +leastshard.wasm +1.00 +1.00 +1.00 +0 +0 +0 B \(0%\)\n`+
		`2 +builtin:hash +1.17 +1.17 +1.00 +2 +0 +2.0 KiB \(100%\)\n`, out)
	assert.Regexp(t, `\n  drover strategy shadow 'a<b' \S+/leastshard.wasm\n$`, out)
	assert.Empty(t, errs)
	picture, err := os.ReadFile(svg)
	require.NoError(t, err)
	assert.NoError(t, xml.Unmarshal(picture, new(struct{})))

	out, _ = compare(0, dir, "--type", "a<b", "--last", "1")
	assert.Contains(t, out, "Played 1 rebalance call of")
	out, errs = compare(0, dir, "--type", "even")
	assert.Contains(t, errs, "ranking by traffic only: 1 of 2 shards")
	assert.Regexp(t, `builtin:hash +1.00 +1.00 +- +0 +0 +-\n`, out)
	assert.Contains(t, out, "builtin:hash ranks first, and it made the last recorded call.")
	_, errs = compare(1, dir, "--type", "idle")
	assert.Contains(t, errs, "nothing to compare")
	_, errs = compare(2, dir)
	assert.Contains(t, errs, ": a<b, even, idle\n")
	_, errs = compare(1, t.TempDir())
	assert.Contains(t, errs, "hint: --records names a node's data_dir")
}
