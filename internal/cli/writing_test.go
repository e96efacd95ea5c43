package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/testkit/pagetest"
	"github.com/droverhq/drover/pluginapi"
	project "github.com/droverhq/drover/plugins-examples/project/go"
)

// TestWritingStrategies does what docs/strategies/go.md says, in a module of its own: its files compile, its test
// passes, and the commands print what the page shows.
func TestWritingStrategies(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	data, err := os.ReadFile(filepath.Join("..", "..", "docs", "strategies", "go.md"))
	require.NoError(t, err)
	root, err := filepath.Abs(filepath.Join("..", ".."))
	require.NoError(t, err)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	files, commands := runPage(t, strings.Replace(string(data), "=> ../drover", "=> "+root, 1), dir)
	require.Equal(t, []string{"go.mod", "strategy.go", "guest/main.go", "strategy_test.go", "input.json"}, files)
	require.Equal(t, 9, commands)
	sameAsNative(t, at("mine/mine.wasm"))
}

// alone are the commands of a page that need no cluster.
var alone = regexp.MustCompile(`^(GOOS=.* go|go|make|clang(?:\+\+)?|rustc|asc|wat2wasm|drover strategy (new|check|run|test|bench|profile|simulate)) `)

// runPage does what a page says in a folder, but for what needs a cluster, holds what the commands print against the
// page, and returns its files and how many commands there are.
func runPage(t *testing.T, page, dir string) (files []string, commands int) {
	t.Helper()
	env, err := pagetest.Offline(t.Context(), os.Getenv("XDG_CACHE_HOME"))
	require.NoError(t, err)
	r := pagetest.Runner{Dir: dir, Env: env, Again: pagetest.HasBudget}
	for _, step := range pagetest.Steps(page) {
		switch {
		case step.File != "":
			files = append(files, step.File)
		case alone.MatchString(step.Line):
			commands++
		default:
			continue
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		_, err := r.Do(ctx, step)
		cancel()
		require.NoError(t, err)
	}
	return files, commands
}

// sameAsNative holds the module of a new project against the one in Go, run natively: the strategy is the same in each
// language, so that one file of scenarios serves them all.
func sameAsNative(t *testing.T, file string) {
	t.Helper()
	// The page's commands have already compiled it.
	module := harness.Open(t, file).By(host.Options{CacheDir: strategy.CacheDir()})
	native := harness.Native(t, "native", project.Strategy{})
	clusters, moves := harness.AnyCluster(), 0
	for i := range 200 {
		c := clusters.Example(i)
		if i%2 > 0 {
			c.Config("zone", "z1").Config("max_moves", 1000)
		}
		for _, ask := range []func(*harness.Strategy) (*lab.Answer, error){
			func(s *harness.Strategy) (*lab.Answer, error) { return s.Rebalance(t.Context(), c) },
			func(s *harness.Strategy) (*lab.Answer, error) { return s.Allocate(t.Context(), c, nil) },
		} {
			want, err := ask(native)
			require.NoError(t, err)
			got, err := ask(module)
			require.NoError(t, err)
			require.Equal(t, want.Moves, got.Moves, "%s", c)
			require.Equal(t, want.Homes, got.Homes, "%s", c)
			moves += len(got.Moves)
		}
	}
	assert.Greater(t, moves, 200)
	sameGoalsAndTies(t, file)
}

// sameGoalsAndTies compares the goals of a new project with those in Go, and its decisions beside other types.
func sameGoalsAndTies(t *testing.T, file string) {
	ctx := t.Context()
	wasm, err := os.ReadFile(file)
	require.NoError(t, err)
	rt, err := host.NewRuntime(ctx, host.Options{CacheDir: strategy.CacheDir()})
	require.NoError(t, err)
	defer func() { require.NoError(t, rt.Close(ctx)) }()
	config, err := pluginapi.NewConfig(map[string]any{"zone": "z1"})
	require.NoError(t, err)
	module, err := rt.Load(ctx, wasm, host.Limits{Budget: lab.Patience}, config)
	require.NoError(t, err)
	defer func() { require.NoError(t, module.Close(ctx)) }()
	native, err := host.NewNative("native", project.Strategy{}, config)
	require.NoError(t, err)
	for i := range 100 {
		c := harness.AnyCluster().Example(i)
		snap, err := c.Snapshot()
		require.NoError(t, err)
		for n := range snap.Nodes {
			snap.Nodes[n].Load.Shards = pluginapi.Known(uint64((i + n) % 3 * 1000))
		}
		ask := func(s *host.Strategy) []any {
			goal, err := s.Goal(ctx, snap)
			require.NoError(t, err)
			homes := s.Call(ctx, pluginapi.OpAllocate, snap, c.Homeless(), 0).Record.Output
			return []any{goal, homes, s.Call(ctx, pluginapi.OpRebalance, snap, nil, 0).Record.Output}
		}
		require.Equal(t, ask(native), ask(module), "%s", c)
	}
}

// TestStrategiesInOtherLanguages does what the pages of other languages say, where their compiler is there: nobody
// needs one for a language that they don't write. With ALL_LANGUAGES set, as in CI, a compiler that is missing is a
// failure. The files of a page are cut out of it everywhere.
func TestStrategiesInOtherLanguages(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	for _, lang := range []struct {
		page, tool string
		probe      string   // a shell command that fails where the tool cannot build for wasm
		beside     []string // files and folders of the examples that lie beside the page's
		files      []string
		commands   int
	}{
		{
			"strategies/c.md", "clang",
			"command -v clang && command -v wasm-ld && test -d /usr/include/wasm32-wasi/c++",
			[]string{"c/drover.h"}, []string{"mine.c", "input.json", "zones.cc", "zones.json"}, 9,
		},
		{
			"strategies/rust.md", "rustc",
			`command -v cargo && test -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)"`,
			[]string{"rust/drover"}, []string{"mine.rs", "input.json"}, 6,
		},
		{"strategies/assemblyscript.md", "asc", "command -v asc", []string{"assemblyscript/drover.ts"},
			[]string{"mine.ts", "input.json"}, 5},
		{"strategies/abi.md", "wat2wasm", "command -v wat2wasm", []string{"wat/round-robin.wat"},
			[]string{"cluster.json"}, 3},
	} {
		t.Run(lang.page, func(t *testing.T) {
			root := filepath.Join("..", "..")
			data, err := os.ReadFile(filepath.Join(root, "docs", lang.page))
			require.NoError(t, err)
			dir := t.TempDir()
			for _, name := range lang.beside {
				from, to := filepath.Join(root, "plugins-examples", filepath.FromSlash(name)),
					filepath.Join(dir, filepath.Base(name))
				file, err := os.ReadFile(from)
				if err != nil { // a folder
					require.NoError(t, os.CopyFS(to, os.DirFS(from)))
					continue
				}
				require.NoError(t, os.WriteFile(to, file, 0o600))
			}
			// the distribution's first, as the pages say
			t.Setenv("PATH", "/usr/bin"+string(os.PathListSeparator)+os.Getenv("PATH"))
			if err := exec.Command("sh", "-c", lang.probe).Run(); err != nil {
				require.Empty(t, os.Getenv("ALL_LANGUAGES"), "%s is not here, or not for wasm", lang.tool)
				t.Skipf("%s is not here, or not for wasm: the page's commands are not run", lang.tool)
			}
			files, commands := runPage(t, string(data), dir)
			require.Equal(t, lang.files, files)
			require.Equal(t, lang.commands, commands)
			if lang.tool != "wat2wasm" { // in which there is no project
				sameAsNative(t, filepath.Join(dir, "mine", "mine.wasm"))
			}
			if lang.tool == "clang" {
				sameAsNative(t, filepath.Join(dir, "ours", "ours.wasm"))
			}
		})
	}
}
