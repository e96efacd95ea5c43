package host_test

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
)

// eachLanguage runs a test for each language. The distribution's compilers come first, as in plugins-examples/build.sh,
// but the Go that runs this test stays.
func eachLanguage(t *testing.T, test func(*testing.T, examples.Language)) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	goTool, err := exec.LookPath("go")
	require.NoError(t, err)
	t.Setenv("PATH", filepath.Dir(goTool)+":/usr/bin:"+os.Getenv("PATH"))
	for _, l := range examples.Languages() {
		t.Run(l.Name, func(t *testing.T) { test(t, l) })
	}
}

// buildTemplate builds a new project after the one edit that makes it place by the metric "cost".
func buildTemplate(t *testing.T, l examples.Language) []byte {
	files, err := l.Project("mine", "drover")
	require.NoError(t, err)
	require.LessOrEqual(t, strings.Count(files[l.Source], "\n"), 30)
	files[l.Source] = regexp.MustCompile(`(Of: |load: |of = |balance\()(policy\.Shards|\w*SHARDS)`).
		ReplaceAllString(files[l.Source], `$1"cost"`)
	require.Contains(t, files[l.Source], `"cost"`)
	return buildProject(t, files)
}

func buildProject(t *testing.T, files map[string]string) []byte {
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	out, err := exec.CommandContext(t.Context(), "make", "-C", dir, "compiler").CombinedOutput()
	if err != nil {
		require.Empty(t, os.Getenv("ALL_LANGUAGES"), "%s", out)
		t.Skipf("%s", out)
	}
	out, err = exec.CommandContext(t.Context(), "make", "-C", dir, "build", "DROVER=true").CombinedOutput()
	require.NoError(t, err, "%s", out)
	wasm, err := os.ReadFile(filepath.Join(dir, "build", "mine.wasm"))
	require.NoError(t, err)
	if host.NeedsSearch(wasm) { // as "drover strategy link" does
		return host.Link(wasm, examples.Search())
	}
	return wasm
}

// withCosts gives the shards skewed figures for the metric "cost", and others for another metric.
func withCosts(r *rand.Rand, s *pluginapi.Snapshot) []uint32 {
	costs := make([]uint32, len(s.Owners))
	for i := range costs {
		costs[i] = uint32(5000 * r.ExpFloat64())
	}
	s.Load.Metrics = []pluginapi.ShardMetric{{Name: "a", Values: s.Owners}, {Name: "cost", Values: costs}}
	return costs
}

// In each language, the project of "drover strategy new" places by a metric, decides as the one in Go does, replays
// exactly, and fits the default limits.
func TestTemplatesPlaceByAMetric(t *testing.T) {
	var inGo []decided
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		wasm := buildTemplate(t, l)
		module := lab.Module("mine", wasm, host.Limits{})
		defer module.Close(t.Context())
		harness.Scenarios(t, module, "testdata/policies/generated.toml")
		s := load(t, host.Compiler, wasm, host.Limits{})
		evensOutCosts(t, s)
		inGo = decidesAlike(t, s, inGo)
		fitsAtScale(t, s, 1.5)
		fitsAtScale(t, s, 1.5, "sent", "cost", "connections")
	})
}

// The handwritten project is the same hash in each language. It passes its scenarios and the search.
func TestHandwrittenTemplates(t *testing.T) {
	var inGo []decided
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		files, err := l.HandwrittenProject("mine", "drover")
		require.NoError(t, err)
		wasm := buildProject(t, files)
		s := load(t, host.Compiler, wasm, host.Limits{})
		inGo = decidesAlike(t, s, inGo)
		fitsAtScale(t, s, 1.5)
		if l.Name == "c" { // it compiles fastest
			module := lab.Module("mine", wasm, host.Limits{})
			defer module.Close(t.Context())
			harness.Scenarios(t, module, "../plugins-examples/project/handwritten/all/scenarios/*.toml")
			harness.Search(t, module, harness.SearchOptions{Histories: 8})
		}
	})
}

// decidesAlike returns a strategy's decisions. They replay exactly, and equal those of another unless that is nil.
func decidesAlike(t *testing.T, s *host.Strategy, want []decided) []decided {
	results := decideAboutCosts(t, s)
	if want == nil {
		want = results
	}
	for i, res := range results {
		require.Equal(t, want[i].Plan.Moves, res.Plan.Moves)
		require.Equal(t, want[i].Homes.Nodes, res.Homes.Nodes)
		require.Equal(t, want[i].goal, res.goal)
		again, err := s.Replay(t.Context(), res.Record.Input, 0)
		require.NoError(t, err)
		require.Equal(t, res.Record.Output, again.Record.Output)
		require.Equal(t, res.Record.Fuel, again.Record.Fuel)
	}
	return want
}

type decided struct {
	host.Result
	goal *pluginapi.Goal
}

func decideAboutCosts(t *testing.T, s *host.Strategy) (results []decided) {
	r := rand.New(rand.NewPCG(2, 0))
	for range 100 {
		in, shards := answers.Random(r)
		if costs := withCosts(r, in); len(costs) > 0 && r.IntN(2) == 0 {
			costs[r.IntN(len(costs))] = pluginapi.UnknownLoad
		}
		goal, err := s.Goal(t.Context(), in)
		require.NoError(t, err)
		results = append(results, decided{s.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0), goal},
			decided{Result: s.Call(t.Context(), pluginapi.OpAllocate, in, shards, 0)})
	}
	for _, res := range results {
		require.NoError(t, res.Err)
	}
	return results
}

// evensOutCosts starts with equal counts. Node 0 has the dear shards, 3 one that no node can take, and 4 unknown ones.
func evensOutCosts(t *testing.T, s *host.Strategy) {
	in := cluster(5, 100)
	costs := withCosts(rand.New(rand.NewPCG(3, 0)), in)
	for i := 0; i < len(costs); i += 5 {
		costs[i], costs[i+4] = 3*costs[i], pluginapi.UnknownLoad
	}
	costs[3] = 600_000
	goal, err := s.Goal(t.Context(), in)
	require.NoError(t, err)
	require.Equal(t, "cost", goal.Loads[0].Metric)
	for round := 0; ; round++ {
		d := s.Rebalance(t.Context(), in)
		require.NoError(t, d.Err)
		require.Less(t, round, 20, "the moves end")
		if len(d.Plan.Moves) == 0 {
			break
		}
		for _, m := range d.Plan.Moves {
			require.NotContains(t, []int{m.Target, in.OwnerOf(m.Shard)}, 4)
			in.Owners[m.Shard] = uint32(m.Target)
		}
	}
	held := make([]float64, 5)
	for shard, owner := range in.Owners {
		held[owner] += float64(costs[shard])
	}
	require.Less(t, slices.Max(held[:3])/slices.Min(held[:3]), 1.1, "%v", held)

	in.Load.Metrics = nil // as after an election
	for i := range in.Nodes {
		in.Nodes[i].Load.Shards = pluginapi.Known(20)
	}
	require.Empty(t, s.Rebalance(t.Context(), in).Plan.Moves)
}
