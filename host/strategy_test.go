package host_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
)

// An allocate that fails is one call, which gives no homes and says why. The
// coordinator falls back to hash, not the host.
func TestAllocateThatFails(t *testing.T) {
	for name, verdict := range map[string]host.Verdict{"unreachable": host.VerdictTrap, "loop": host.VerdictFuel,
		"recursion": host.VerdictDepth,
		"bad-cbor":  host.VerdictOutput, "failure": host.VerdictOutput} {
		s := load(t, host.Compiler, fixture(t, "attack/"+name), host.Limits{Fuel: 1_000_000, Budget: time.Minute})
		d := s.Allocate(context.Background(), cluster(8, 16), []uint32{0, 4, 5})
		require.Error(t, d.Err, name)
		require.Empty(t, d.Homes.Nodes)
		require.Len(t, d.Calls(), 1, "only a blown budget is tried once more")
		require.Equal(t, verdict, d.Calls()[0].Verdict)
	}
}

// An allocate that blew its budget is tried once more with twice the budget; clock verdicts are counted apart.
func TestAllocateIsRetriedOnceForTheBudget(t *testing.T) {
	const budget = 20 * time.Millisecond
	s := load(t, host.Compiler, fixture(t, "attack/loop"), host.Limits{Fuel: host.MaxFuel, Budget: budget})
	d := s.Allocate(context.Background(), cluster(3, 16), []uint32{0})
	require.ErrorIs(t, d.Err, host.ErrBudget)
	require.Empty(t, d.Homes.Nodes)
	require.Len(t, d.Calls(), 2)
	require.Equal(t, host.VerdictBudget, d.Calls()[0].Verdict)
	require.Equal(t, host.VerdictBudget, d.Calls()[1].Verdict)
	require.GreaterOrEqual(t, d.Calls()[0].Elapsed, budget)
	require.GreaterOrEqual(t, d.Calls()[1].Elapsed, 2*budget)
}

func TestRebalanceMakesNoMoveWhenItFails(t *testing.T) {
	s := load(t, host.Compiler, fixture(t, "attack/million-moves"), host.Limits{Budget: time.Minute, MemoryPages: 100})
	d := s.Rebalance(context.Background(), cluster(8, 16))
	require.ErrorIs(t, d.Err, host.ErrOutput)
	require.Empty(t, d.Plan.Moves)
	require.Len(t, d.Calls(), 1)
}

func TestDecisionThatWorked(t *testing.T) {
	s := load(t, host.Compiler, fixture(t, "attack/well-behaved"), host.Limits{})
	d := s.Allocate(context.Background(), cluster(8, 16), []uint32{3})
	require.NoError(t, d.Err)
	require.Len(t, d.Calls(), 1)
	require.Equal(t, []int{0}, d.Homes.Nodes)
}

// A record holds what is needed to run the call again bit for bit.
func TestRecordReplays(t *testing.T) {
	s := load(t, host.Compiler, fixture(t, "attack/well-behaved"), host.Limits{}, host.WithName("builtin:test"))
	res := allocate(s)
	rec := res.Record
	require.Equal(t, "builtin:test", rec.Strategy)
	require.Equal(t, host.DigestOf(fixture(t, "attack/well-behaved")), rec.Digest)
	require.Equal(t, host.CostModel, rec.CostModel)
	require.EqualValues(t, host.Limits{}.FuelFor(8, 16, 1), rec.FuelLimit)
	require.EqualValues(t, 1, rec.Pages)
	require.Positive(t, rec.Elapsed)
	require.Equal(t, host.Digest(sha256.Sum256(rec.Input)), rec.InputDigest)
	require.Equal(t, "counter", rec.Type)
	require.EqualValues(t, host.DefaultMemoryPages, rec.MemoryLimit)
	again, err := s.Replay(context.Background(), rec.Input, 0)
	require.NoError(t, err)
	require.Equal(t, rec.Input, again.Record.Input)
	require.Equal(t, rec.Output, again.Record.Output)
	require.Equal(t, rec.Fuel, again.Record.Fuel)
	require.Equal(t, res.Homes, again.Homes)

	_, err = s.Replay(context.Background(), rec.Input[:len(rec.Input)-1], 0)
	require.ErrorContains(t, err, "input: ")
	own := cluster(8, 16)
	own.Config = pluginapi.Config{0xa0}
	_, err = s.Replay(context.Background(), pluginapi.AppendInput(nil, pluginapi.OpRebalance, own, nil), 0)
	require.ErrorIs(t, err, host.ErrOtherConfig)
}

// collect is a recorder that keeps verdicts, budgets and a copy of each output.
type collect struct {
	verdicts []host.Verdict
	budgets  []time.Duration
	outputs  [][]byte
}

func (c *collect) Record(r *host.Record) {
	c.verdicts, c.budgets, c.outputs = append(c.verdicts, r.Verdict), append(c.budgets, r.Budget),
		append(c.outputs, bytes.Clone(r.Output))
}

// Every call leaves a record, also the second one of an allocate that blew its budget.
func TestEveryCallIsRecorded(t *testing.T) {
	var c collect
	s := load(t, host.Compiler, fixture(t, "attack/well-behaved"), host.Limits{Budget: host.DefaultBudget},
		host.WithRecorder(&c))
	res := rebalance(s)
	require.NoError(t, res.Err)
	require.Equal(t, collect{[]host.Verdict{host.VerdictOK}, []time.Duration{host.DefaultBudget},
		[][]byte{res.Record.Output}}, c)

	c = collect{}
	late := load(t, host.Compiler, fixture(t, "attack/well-behaved"), host.Limits{Budget: time.Nanosecond},
		host.WithRecorder(&c))
	d := late.Allocate(context.Background(), cluster(8, 16), []uint32{3})
	require.ErrorIs(t, d.Err, host.ErrBudget)
	require.Equal(t, collect{[]host.Verdict{host.VerdictBudget, host.VerdictBudget}, []time.Duration{1, 2},
		[][]byte{nil, nil}}, c)
}

// A native strategy has the same outside: checks, records, and a panic is a trap.
func TestNative(t *testing.T) {
	s, err := host.NewNative("native:panics", panics{}, nil)
	require.NoError(t, err)
	res := rebalance(s)
	require.ErrorIs(t, res.Err, host.ErrTrap)
	require.ErrorContains(t, res.Err, "oh no")
	res = allocate(s)
	require.ErrorIs(t, res.Err, host.ErrOutput)
	require.ErrorContains(t, res.Err, "2 shards", "its answer is checked like any other")
	require.Zero(t, res.Record.Digest)
	_, err = s.Describe(context.Background())
	require.ErrorIs(t, err, host.ErrNoDescription)
	require.NoError(t, s.Close(context.Background()))
}

type panics struct{}

func (panics) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) { panic("oh no") }
func (panics) Allocate(*pluginapi.Snapshot, []uint32) (pluginapi.Homes, error) {
	return pluginapi.Homes{Nodes: []int{0, 0}}, errors.New("2 shards")
}

// No guest log setting changes a result or its fuel; the log itself is bounded.
func TestGuestLog(t *testing.T) {
	var results []host.Result
	var buf bytes.Buffer
	for _, log := range []*slog.Logger{nil,
		slog.New(slog.NewTextHandler(&buf, &slog.HandlerOptions{Level: slog.LevelDebug})),
		slog.New(slog.NewTextHandler(&bytes.Buffer{}, &slog.HandlerOptions{Level: slog.LevelError}))} {
		rt, err := host.NewRuntime(context.Background(), host.Options{Logger: log})
		require.NoError(t, err)
		s, err := rt.Load(context.Background(), fixture(t, "attack/log-some"), host.Limits{Budget: time.Minute}, nil,
			host.WithName("logs"))
		require.NoError(t, err)
		results = append(results, allocate(s))
		require.NoError(t, s.Close(context.Background()))
		require.NoError(t, rt.Close(context.Background()))
	}
	for _, res := range results {
		require.NoError(t, res.Err)
		require.Equal(t, results[0].Record.Output, res.Record.Output)
		require.Equal(t, results[0].Record.Fuel, res.Record.Fuel)
		require.Equal(t, []host.LogLine{
			{Level: slog.LevelDebug, Message: "hello"}, {Level: slog.LevelInfo, Message: "hello"},
			{Level: slog.LevelWarn, Message: "hello"}, {Level: slog.LevelError, Message: "hello"},
			// Standard output and error line by line, and then what was left unfinished.
			{Level: slog.LevelInfo, Message: "hello"}, {Level: slog.LevelWarn, Message: "hello"},
			{Level: slog.LevelInfo, Message: "hello"},
		}, res.Record.Log)
	}
	require.Equal(t, 7, strings.Count(buf.String(), "message=hello"))
	require.Contains(t, buf.String(), "strategy=logs")
}

func TestRefusalQuotesThePanic(t *testing.T) {
	_, err := runtimeFor(t, host.Compiler).Load(context.Background(), fixture(t, "admission/warm-up-failed.panic"),
		host.Limits{Budget: time.Minute}, nil)
	require.Equal(t, host.RuleWarmUp, host.RuleOf(err))
	require.ErrorContains(t, err, "strategy trapped: unreachable; it logged: panic: oh no / place.go:7 (")
}

func TestGuestLogIsBounded(t *testing.T) {
	var buf bytes.Buffer
	rt, err := host.NewRuntime(context.Background(), host.Options{Logger: slog.New(slog.NewTextHandler(&buf, nil))})
	require.NoError(t, err)
	defer rt.Close(context.Background())
	s, err := rt.Load(context.Background(), fixture(t, "attack/log-flood"),
		host.Limits{Fuel: 10_000_000, Budget: time.Minute}, nil)
	require.NoError(t, err)
	defer s.Close(context.Background())
	started := time.Now()
	for range 5 {
		require.Len(t, allocate(s).Record.Log, 64)
	}
	lines := strings.Count(buf.String(), "\n")
	require.GreaterOrEqual(t, lines, 64)
	// A burst, and so much a second; five calls log some 90 000 lines each.
	require.Less(t, lines, 150+int(100*time.Since(started).Seconds()))
	require.Contains(t, buf.String(), "strategy logs too much")
}

// Cached machine code lies in a 0700 directory, keyed by the cost model.
func TestCacheDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cache")
	ctx := context.Background()
	for range 2 {
		rt, err := host.NewRuntime(ctx, host.Options{CacheDir: dir})
		require.NoError(t, err)
		s, err := rt.Load(ctx, fixture(t, "attack/well-behaved"), host.Limits{Budget: time.Minute}, nil)
		require.NoError(t, err)
		require.NoError(t, allocate(s).Err)
		require.NoError(t, s.Close(ctx))
		require.NoError(t, rt.Close(ctx))
	}
	inner := filepath.Join(dir, "cost-model-1")
	for _, d := range []string{dir, inner} {
		info, err := os.Stat(d)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o700), info.Mode().Perm(), d)
	}
	files, err := filepath.Glob(filepath.Join(inner, "*", "*"))
	require.NoError(t, err)
	require.Len(t, files, 2, "the code and its sum")

	require.NoError(t, os.Chmod(inner, 0o770))
	_, err = host.NewRuntime(ctx, host.Options{CacheDir: dir})
	require.ErrorContains(t, err, "chmod 700")

	require.NoError(t, os.Chmod(inner, 0o700))

	require.NoError(t, os.Chmod(dir, 0o777))
	_, err = host.NewRuntime(ctx, host.Options{CacheDir: dir})
	require.ErrorContains(t, err, "chmod 700", "whoever can rename the inner directory can replace it")
	require.NoError(t, os.Chmod(dir, 0o777|os.ModeSticky))
	rt, err := host.NewRuntime(ctx, host.Options{CacheDir: dir})
	require.NoError(t, err)
	require.NoError(t, rt.Close(ctx))
	require.NoError(t, os.Chmod(dir, 0o700))

	// What lies there is not believed blindly: a damaged file is made again. wazero takes
	// lengths and offsets from it: one flipped byte at 13 asked for 32 GB and ended the process.
	good, err := os.ReadFile(files[0])
	require.NoError(t, err)
	flipped := slices.Clone(good)
	flipped[13] ^= 0xff
	for name, damaged := range map[string][]byte{"garbage": []byte("not machine code"), "a byte flipped": flipped,
		"cut off": good[:len(good)/2], "empty": {}} {
		require.NoError(t, os.WriteFile(files[0], damaged, 0o600))
		rt, err := host.NewRuntime(ctx, host.Options{CacheDir: dir})
		require.NoError(t, err, name)
		s, err := rt.Load(ctx, fixture(t, "attack/well-behaved"), host.Limits{Budget: time.Minute}, nil)
		require.NoError(t, err, name)
		require.NoError(t, allocate(s).Err, name)
		require.NoError(t, s.Close(ctx))
		require.NoError(t, rt.Close(ctx))
	}
}

func TestClosedStrategy(t *testing.T) {
	s, err := runtimeFor(t, host.Compiler).Load(context.Background(), fixture(t, "attack/well-behaved"),
		host.Limits{Budget: time.Minute},
		nil)
	require.NoError(t, err)
	require.NoError(t, s.Close(context.Background()))
	res := allocate(s)
	require.ErrorContains(t, res.Err, "closed")
	_, isVerdict := host.VerdictOf(res.Err)
	require.False(t, isVerdict, "that is the host's own trouble")
}

func TestLimits(t *testing.T) {
	for _, c := range []struct {
		l    host.Limits
		says string
	}{
		{host.Limits{Fuel: -1}, "fuel -1"},
		{host.Limits{Fuel: host.MaxFuel + 1}, "fuel"},
		{host.Limits{InitFuel: -1}, "init fuel"},
		{host.Limits{Budget: -1}, "budget"},
		{host.Limits{MemoryPages: host.MaxMemoryPages + 1}, "memory 1025 pages"},
		{host.Limits{Depth: host.MaxDepth + 1}, "depth"},
	} {
		_, err := runtimeFor(t, host.Compiler).Compile(context.Background(), fixture(t, "admission/ok"), c.l)
		require.ErrorContains(t, err, c.says)
	}
}

func TestVerdictNames(t *testing.T) {
	for v := host.VerdictOK; v <= host.VerdictOutput; v++ {
		text, err := v.MarshalText()
		require.NoError(t, err)
		var back host.Verdict
		require.NoError(t, back.UnmarshalText(text))
		require.Equal(t, v, back)
	}
	var v host.Verdict
	require.Error(t, v.UnmarshalText([]byte("maybe")))
}

func TestDigestText(t *testing.T) {
	d := host.DigestOf([]byte("x"))
	back, err := host.ParseDigest(d.String())
	require.NoError(t, err)
	require.Equal(t, d, back)
	for _, bad := range []string{"", "sha256:", "sha256:zz", d.String() + "00",
		strings.TrimPrefix(d.String(), "sha256:")} {
		_, err := host.ParseDigest(bad)
		require.Error(t, err, bad)
	}
}
