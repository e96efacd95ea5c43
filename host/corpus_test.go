package host_test

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
)

var allFlags = flag.Bool("all-flags", false, "build the corpus with each of its sets of flags, not only the first")

// corpus is a strategy that uses the ordinary library of its language, in each that
// has an SDK, built with the flags that people use: with names, debug sections and
// without, for speed, for size and without optimisation. flags takes the place of $1
// in build.
var corpus = []struct {
	language   string
	beside     []string // below plugins-examples
	has, build string
	flags      []string
	failure    string // of a call with panic = true, if the module has names
	logged     string // then
}{
	{
		"ordinary.c", []string{"c/drover.h"}, "command -v wasm-ld && test -f /usr/lib/wasm32-wasi/libc.a",
		"clang --target=wasm32-wasi -Wall -Wextra -Werror -Wl,--stack-first -Wl,-z,stack-size=65536 $1 -o out.wasm ordinary.c",
		[]string{
			"-O2 -mexec-model=reactor", "-O0 -g -mexec-model=reactor", "-Oz -flto -s -mexec-model=reactor",
			"-O3 -mbulk-memory -g -nostartfiles -Wl,--no-entry", "-O2 -mexec-model=reactor -Wl,--export-all",
		},
		"stack overflow", "",
	},
	{
		"ordinary.cc", []string{"c/drover.h"}, "command -v wasm-ld && test -d /usr/include/wasm32-wasi/c++",
		"clang++ --target=wasm32-wasi -fno-exceptions -Wall -Wextra -Werror -Wl,--stack-first " +
			"-Wl,-z,stack-size=65536 $1 -o out.wasm ordinary.cc",
		[]string{
			"-O2 -std=c++11 -mexec-model=reactor",
			"-O0 -g -std=c++20 -mexec-model=reactor",
			"-Os -s -nostartfiles -Wl,--no-entry",
		},
		"stack overflow", "",
	},
	{
		"ordinary.rs", []string{"rust/drover"},
		`test -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)"`,
		`rustc --edition 2021 $1 --crate-type rlib --crate-name drover -o libdrover.rlib drover/src/lib.rs &&
		rustc --edition 2021 $1 --crate-type cdylib --extern drover=libdrover.rlib -o out.wasm ordinary.rs`,
		[]string{
			"--target wasm32-unknown-unknown -C opt-level=3 -C panic=abort", "--target wasm32-unknown-unknown -g",
			"--target wasm32-unknown-unknown -C opt-level=z -C panic=abort -C lto=fat -C strip=symbols",
			"--target wasm32-wasi -O",
		},
		"Ordinary", "no node for 6 shards: None', ordinary.rs:41:13",
	},
	{
		"ordinary.ts", []string{"assemblyscript/drover.ts"}, "command -v asc",
		"asc ordinary.ts $1 --use " +
			"abort=drover/abort,trace=drover/trace,console=drover/console,seed=drover/seed,Date=drover/Clock -o out.wasm",
		[]string{"--debug", "-O3 --runtime stub", "-Oz --runtime minimal"},
		"Ordinary#rebalance", "Index out of range at ~lib/array.ts:",
	},
	{
		"ordinary", nil, "command -v go",
		`cd "$2" && GOOS=wasip1 GOARCH=wasm go build -trimpath -buildvcs=false $1 -buildmode=c-shared -o "$OLDPWD/out.wasm" ./testdata/corpus/ordinary`,
		[]string{"-ldflags=", "-ldflags=-s"},
		"main.ordinary.Rebalance", "index out of range [13] with length 2",
	},
}

// buildCorpus builds one of them in a folder of its own.
func buildCorpus(t testing.TB, i int, flags string) []byte {
	t.Helper()
	return buildLike(t, i, corpus[i].language, flags)
}

// buildLike builds a source file as the corpus does in the same language.
func buildLike(t testing.TB, i int, source, flags string) []byte {
	t.Helper()
	c := corpus[i]
	c.language, c.build = source, strings.ReplaceAll(c.build, c.language, source)
	dir := t.TempDir()
	files := []string{absolute(t, "testdata/corpus/"+c.language)}
	for _, name := range c.beside {
		files = append(files, absolute(t, "../plugins-examples/"+name))
	}
	for _, from := range files {
		require.NoError(t, exec.CommandContext(t.Context(), "cp", "-R", from, dir).Run())
	}
	build := exec.CommandContext(
		t.Context(),
		"sh",
		"-c",
		strings.ReplaceAll(c.build, "$1", flags),
		"sh",
		"",
		absolute(t, "."),
	)
	build.Dir = dir
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	wasm, err := os.ReadFile(filepath.Join(dir, "out.wasm"))
	require.NoError(t, err)
	return wasm
}

// A strategy may use its language's ordinary library, whatever the flags that it is
// built with: it is admitted, and gives the same decisions for the same fuel in both
// engines. Neither flags nor language change a decision. If it fails, it says where.
func TestOrdinaryStrategies(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	// The distribution's compilers come first, as in plugins-examples/build.sh.
	t.Setenv("PATH", "/usr/bin"+string(os.PathListSeparator)+os.Getenv("PATH"))
	var decided []any // by the first of them
	for i, c := range corpus {
		t.Run(c.language, func(t *testing.T) {
			if err := exec.CommandContext(t.Context(), "sh", "-c", c.has).Run(); err != nil {
				require.Empty(t, os.Getenv("ALL_LANGUAGES"), "no compiler, or no library")
				t.Skip("no compiler, or no library")
			}
			if !*allFlags {
				c.flags = c.flags[:1]
			}
			for k, flags := range c.flags {
				wasm := buildCorpus(t, i, flags)
				var fuel []int64
				for _, e := range engines {
					s := load(t, e, wasm, host.Limits{Fuel: 500_000_000})
					var now []any
					chance := rand.New(rand.NewPCG(17, 0))
					for range 20 {
						snap, shards := answers.Random(chance)
						homes := s.Call(t.Context(), pluginapi.OpAllocate, snap, shards, 0)
						require.NoError(t, homes.Err, flags)
						plan := s.Call(t.Context(), pluginapi.OpRebalance, snap, nil, 0)
						require.NoError(t, plan.Err, flags)
						logged := words(homes.Record.Log) + words(plan.Record.Log)
						require.Equal(t, strings.Count(logged, "whole\n"), strings.Count(logged, "unfinished\n"),
							"a line has stayed in the library's buffer")
						now = append(now, homes.Homes.Nodes, append([]pluginapi.Move{}, plan.Plan.Moves...))
						fuel = append(fuel, *homes.Record.Fuel, *plan.Record.Fuel)
					}
					if decided == nil {
						decided = now
					}
					require.Equal(t, decided, now, flags)
				}
				require.Equal(t, fuel[:len(fuel)/2], fuel[len(fuel)/2:], flags)
				if k > 0 {
					continue
				}
				snap := cluster(2, 6)
				config, err := pluginapi.NewConfig(map[string]any{"panic": true})
				require.NoError(t, err)
				s, err := runtimeFor(t, host.Compiler).Load(t.Context(), wasm, host.Limits{Budget: time.Minute}, config)
				require.NoError(t, err)
				res := s.Call(t.Context(), pluginapi.OpRebalance, snap, nil, 0)
				require.ErrorContains(t, res.Err, c.failure)
				require.Contains(t, words(res.Record.Log), c.logged)
				require.ErrorContains(t, res.Err, c.logged)
				require.NoError(t, s.Close(t.Context()))
			}
		})
	}
}

// The first malloc of older releases of wasi-libc claims all memory there is, including what the library has taken.
func TestHeapDoesNotOverlapTheInput(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	t.Setenv("PATH", "/usr/bin"+string(os.PathListSeparator)+os.Getenv("PATH"))
	flags := map[string]string{"heap.c": "-O2 -mexec-model=reactor", "heap.rs": "--target wasm32-wasi -O"}
	const hasWASI = `test -f /usr/lib/wasm32-wasi/libc.a &&
		test -d "$(rustc --print target-libdir --target wasm32-wasi)"`
	for i, c := range corpus {
		source := "heap" + filepath.Ext(c.language)
		if flags[source] == "" {
			continue
		}
		t.Run(source, func(t *testing.T) {
			if err := exec.CommandContext(t.Context(), "sh", "-c", c.has+" && "+hasWASI).Run(); err != nil {
				require.Empty(t, os.Getenv("ALL_LANGUAGES"), "no compiler, or no library")
				t.Skip("no compiler, or no library")
			}
			s := load(t, host.Compiler, buildLike(t, i, source, flags[source]), host.Limits{})
			require.NoError(t, s.Call(t.Context(), pluginapi.OpAllocate, cluster(2, 6), []uint32{0}, time.Minute).Err)
		})
	}
}

func words(lines []host.LogLine) string {
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(l.Message + "\n")
	}
	return b.String()
}
