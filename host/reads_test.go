package host_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/pluginapi"
	examples "github.com/droverhq/drover/plugins-examples"
	"github.com/droverhq/drover/strategies"
)

// partials notes of each record whether it is partial.
type partials []bool

func (p *partials) Record(r *host.Record) { *p = append(*p, r.Partial) }

func exampleFile(t *testing.T, file string) []byte {
	wasm, err := os.ReadFile("../plugins-examples/" + file + ".wasm")
	require.NoError(t, err)
	return wasm
}

func sampleOf(nodes, shards int) *pluginapi.Snapshot {
	return sample.Input(nodes, shards, func(shard int) int { return shard % (nodes - 1) })
}

// The examples of the three libraries declare what they read, and no less. Their records replay exactly.
func TestDeclaredInputsCostLessAndReplay(t *testing.T) {
	for _, file := range []string{"c/zone-spread", "rust/capacity", "assemblyscript/role-pinning"} {
		wasm := exampleFile(t, file)
		s := load(t, host.Compiler, wasm, host.Limits{})
		old := load(t, host.Compiler, wasm, host.Limits{}, host.WithoutDeclaration())
		for shards, partial := range map[int]bool{100: false, 30_000: true} {
			in := sampleOf(10, shards)
			require.NoError(t, s.CheckReads(t.Context(), pluginapi.OpRebalance, in, nil), file)
			got := s.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0)
			whole := old.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0)
			require.NoError(t, got.Err, file)
			require.Equal(t, whole.Plan, got.Plan, file)
			require.Less(t, *got.Record.Fuel, *whole.Record.Fuel, file)
			require.Equal(t, pluginapi.AppendInput(nil, pluginapi.OpRebalance, in, nil), whole.Record.Input)

			recorded, err := pluginapi.DecodeInput(got.Record.Input)
			require.NoError(t, err)
			require.Equal(t, partial, got.Record.Partial)
			require.Equal(t, partial, recorded.Snapshot.Load.Rate == nil)
			for _, r := range []*host.Record{got.Record, whole.Record} {
				again, err := s.Replay(t.Context(), r.Input, 0)
				require.NoError(t, err)
				require.Equal(t, r.Output, again.Record.Output, file)
				require.Equal(t, *r.Fuel, *again.Record.Fuel, file)
			}
		}
	}
}

func TestThePartialRecordOfAPolicyReplays(t *testing.T) {
	eachLanguage(t, func(t *testing.T, l examples.Language) {
		if l.Name != "c" {
			return
		}
		s := load(t, host.Compiler, buildTemplate(t, l), host.Limits{})
		in := realCluster(100, 1, "other")
		got := s.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0)
		require.NotEmpty(t, got.Plan.Moves)
		require.True(t, got.Record.Partial)
		require.Less(t, len(got.Record.Input), len(pluginapi.AppendInput(nil, pluginapi.OpRebalance, in, nil))/4)
		again, err := s.Replay(t.Context(), got.Record.Input, 0)
		require.NoError(t, err)
		require.Equal(t, []any{got.Record.Output, got.Record.Fuel}, []any{again.Record.Output, again.Record.Fuel})
	})
}

// The terms of this policy name no load in the warm-up, whose input is short, and later the bytes.
func TestAPolicyMayNotNameALoadLater(t *testing.T) {
	s := load(t, host.Compiler, host.Link(fixture(t, "search/later"), fixture(t, "search/search")), host.Limits{})
	require.ErrorContains(t, s.Rebalance(t.Context(), cluster(2, 100)).Err, `"load.bytes"`)
}

func TestEachTypeHasAWholeRecordEveryMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got partials
		hash, _ := strategies.Native("hash")
		s, err := host.NewNative("hash", hash, nil, host.WithRecorder(&got))
		require.NoError(t, err)
		in := sampleOf(10, 30_000)
		s.AsShadow().Rebalance(t.Context(), in)
		s.Allocate(t.Context(), in, []uint32{0})
		for range 3 {
			s.Rebalance(t.Context(), in)
			time.Sleep(30 * time.Second)
		}
		in.Type = "other"
		s.Rebalance(t.Context(), in)
		require.Equal(t, partials{true, true, false, true, false, false}, got)
	})
}

func TestBuiltinsDeclareAllThatTheyRead(t *testing.T) {
	for _, name := range strategies.Names() {
		native, _ := strategies.Native(name)
		s, err := host.NewNative(name, native, nil)
		require.NoError(t, err)
		in := sampleOf(10, 1000)
		require.NoError(t, s.CheckReads(t.Context(), pluginapi.OpRebalance, in, nil), name)
		require.NoError(t, s.CheckReads(t.Context(), pluginapi.OpAllocate, in, []uint32{1, 2, 3}), name)
	}
}

func TestOnlyTheDefaultLimitsTakeLargerAllocations(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	wasm, _, _ := strategies.Builtin("hash")
	for l, want := range map[host.Limits]int{
		{}: pluginapi.MaxAllocation, {Fuel: host.DefaultFuel}: 0, {MemoryPages: host.DefaultMemoryPages - 1}: 0,
		{Budget: host.DefaultBudget - 1}: 0,
	} {
		require.Equal(t, want, load(t, host.Compiler, wasm, l).MostShards(), "%+v", l)
	}
}

func TestGoCollectsGarbageOnlyNearItsMemoryLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and compiles a Go module")
	}
	file := filepath.Join(t.TempDir(), "garbage.wasm")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildmode=c-shared", "-o", file, "./testdata/garbage")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))
	wasm, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, c := range []struct {
		limit, garbage uint32 // MiB
		collects       bool
	}{{32, 16, false}, {32, 128, true}, {16, 128, true}, {12, 128, true}} {
		s := load(t, host.Compiler, wasm, host.Limits{MemoryPages: 16 * c.limit, Fuel: 1 << 34})
		in := cluster(2, 2)
		in.Seed = uint64(c.garbage) << 10
		d := s.Rebalance(t.Context(), in)
		require.NoError(t, d.Err, "%+v", c)
		require.Equal(t, strconv.FormatBool(c.collects), d.Plan.Reason, "%+v", c)
	}
}
