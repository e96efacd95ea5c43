package balanced_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
	"github.com/droverhq/drover/strategies/balanced"
)

// largeCases change a cluster of 100,000 shards on 100 nodes into one that makes some part of the search expensive.
var largeCases = []struct {
	name   string
	moves  int // at least
	change func(s *pluginapi.Snapshot)
}{
	{"balanced", 0, func(s *pluginapi.Snapshot) { even(s, 100, mib) }},
	{"join", 100, func(s *pluginapi.Snapshot) { own(s, func(i int) int { return i % 99 }) }},
	{"doubled", 100, func(s *pluginapi.Snapshot) { own(s, func(i int) int { return i % 50 }) }},
	{"all on one node", 100, func(s *pluginapi.Snapshot) { own(s, func(int) int { return 0 }) }},
	{"ascending", 100, func(s *pluginapi.Snapshot) {
		own(s, func(i int) int { return i / 1000 })
		for i := range s.Owners {
			s.Load.Rate[i], s.Load.Bytes[i] = uint32(i), uint64(i)<<10
		}
	}},
	{"opposed", 100, func(s *pluginapi.Snapshot) {
		own(s, func(i int) int { return i / 1000 })
		slices.Sort(s.Load.Rate)
		slices.Sort(s.Load.Bytes)
		slices.Reverse(s.Load.Bytes)
	}},
	{"unknown", 100, func(s *pluginapi.Snapshot) {
		own(s, func(i int) int { return i % 99 })
		even(s, pluginapi.UnknownLoad, pluginapi.UnknownBytes)
	}},
	{"hot shards on one node", 10, func(s *pluginapi.Snapshot) {
		for i := range 60 {
			s.Load.Rate[100*i], s.Load.Bytes[100*i+6000] = 1<<22>>(i/6), 1<<42>>(i/10)
		}
	}},
	{"large shards on one node", 10, func(s *pluginapi.Snapshot) {
		even(s, 0, 0)
		for i := range 350 {
			s.Load.Rate[100*i], s.Load.Bytes[100*i+35000] = 1e6, 1<<36
		}
	}},
	{"nothing helps", 0, func(s *pluginapi.Snapshot) {
		even(s, 1, 1)
		for i := range 150 {
			s.Load.Rate[i], s.Load.Bytes[i+150] = 4e6, 1<<40
		}
	}},
	{"slow nodes", 50, func(s *pluginapi.Snapshot) {
		for i := range s.Nodes {
			if l := &s.Nodes[i].Load; i%10 == 0 {
				l.Delay = pluginapi.Known(50_000)
			} else {
				l.Busy = pluginapi.Known(200_000)
			}
		}
	}},
	{"busy, waiting and pinned", 100, func(s *pluginapi.Snapshot) {
		own(s, func(i int) int { return i % 90 })
		for i := range uint32(1000) {
			s.Busy = append(s.Busy, pluginapi.Busy{Shard: i, Target: 99})
			s.Pinned = append(s.Pinned, pluginapi.Pin{Shard: 1000 + i, Node: int(s.Owners[1000+i])})
			s.Waiting, s.Owners[2000+i] = append(s.Waiting, 2000+i), pluginapi.NoOwner
		}
	}},
	{"metrics", 100, func(s *pluginapi.Snapshot) {
		own(s, func(i int) int { return i % 99 })
		s.Load.Metrics = []pluginapi.ShardMetric{{Name: pluginapi.MetricConnections, Values: s.Load.Rate}}
	}},
	// With fewer shards the search has most of the fuel, and a wrong estimate weighs more.
	{"24,000 shards on 15 nodes", 300, func(s *pluginapi.Snapshot) { shrink(s, 24_000, 15) }},
	{"16,000 shards on all but five nodes", 100, func(s *pluginapi.Snapshot) { shrink(s, 16_000, 95) }},
	{"three shards on each node", 0, func(s *pluginapi.Snapshot) { shrink(s, 300, 100) }},
	{"300 shards on one node", 30, func(s *pluginapi.Snapshot) { shrink(s, 300, 1) }},
}

// shrink keeps the first shards, on the first nodes, and allows as many moves as the host ever does.
func shrink(s *pluginapi.Snapshot, shards, nodes int) {
	rate := s.Load.Rate[:shards]
	s.Load = pluginapi.ShardLoads{Entities: rate, Rate: rate, Read: rate, Write: rate, Bytes: s.Load.Bytes[:shards]}
	s.Owners, s.Standby, s.MaxMoves = s.Owners[:shards], s.Standby[:shards], 4096
	s.Standby2 = s.Standby2[:shards]
	own(s, func(i int) int { return i % nodes })
}

func own(s *pluginapi.Snapshot, owner func(shard int) int) {
	for i := range s.Owners {
		s.Owners[i] = uint32(owner(i))
	}
}

// large returns a cluster with every column that a node fills.
func large(change func(*pluginapi.Snapshot)) *pluginapi.Snapshot {
	r := rand.New(rand.NewPCG(1, 0))
	s := skew(r, cluster(100, 100_000))
	s.Load.Entities, s.Load.Read, s.Load.Write = s.Load.Rate, s.Load.Rate, s.Load.Rate
	for range s.Owners {
		s.Standby, s.Standby2 = append(s.Standby, r.Uint32N(100)), append(s.Standby2, r.Uint32N(100))
	}
	for shard := range uint32(100) {
		s.Joining = append(s.Joining, pluginapi.Pin{Shard: shard})
	}
	for i := range s.Nodes {
		s.Nodes[i].Name += strings.Repeat("x", 59) // every reason repeats it
		some, much := pluginapi.Known(500), pluginapi.Known(500e6)
		s.Nodes[i].Load = pluginapi.NodeLoad{CPU: some, Mem: some, Entities: some, Depth: some, Disk: some,
			DiskFree: pluginapi.Known(1 << 50), Read: some, Write: some, Shards: some, Bytes: much,
			RateFast: much, RateSlow: much, Work: much, OtherRate: much, OtherBytes: much, OtherWork: much,
			Busy: pluginapi.Known(900_000), Handled: much, ServiceTime: some, Delay: some, Failures: some}
		s.Nodes[i].Load.Rate = pluginapi.Known(500e3)
	}
	change(s)
	smooth(s)
	if len(s.Owners) < 20_000 { // its traffic has just changed, so each shard is compared
		slices.Reverse(s.Load.RateSlow)
	}
	return s
}

// calls returns both operations for a cluster. The allocation asks for as many shards as the host ever does.
func calls(s *pluginapi.Snapshot) []pluginapi.Input {
	allocation := pluginapi.Input{Op: pluginapi.OpAllocate, Snapshot: *s}
	allocation.Snapshot.Owners = slices.Clone(s.Owners)
	asked := min(len(s.Owners), 1024)
	for i := range asked {
		shard := uint32(i * (len(s.Owners) / asked))
		allocation.Shards, allocation.Snapshot.Owners[shard] = append(allocation.Shards, shard), pluginapi.NoOwner
	}
	return []pluginapi.Input{{Op: pluginapi.OpRebalance, Snapshot: *s}, allocation}
}

// module loads the strategy without the clock, and with the fixed limits that clusters before version 12 have stored.
func module(t testing.TB) *host.Strategy {
	ctx := context.Background()
	rt, err := host.NewRuntime(ctx, host.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, rt.Close(ctx)) })
	wasm, _, _ := strategies.Builtin("balanced")
	s, err := rt.Load(ctx, wasm, host.Limits{Fuel: host.DefaultFuel, MemoryPages: 256, Budget: time.Minute}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close(ctx)) })
	return s
}

// Both operations fit the default fuel and memory, make progress, and give the answer of the native package.
func TestLargeClustersFitTheDefaultFuel(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a large wasm module")
	}
	guest := module(t)
	native, err := host.NewNative("native", balanced.Strategy{}, nil)
	require.NoError(t, err)
	for _, c := range largeCases {
		for _, in := range calls(large(c.change)) {
			got := guest.Call(t.Context(), in.Op, &in.Snapshot, in.Shards, 0)
			if !assert.NoError(t, got.Err, "%s, %s", c.name, in.Op) {
				continue
			}
			t.Logf("%s, %s: %d fuel, %d moves", c.name, in.Op, *got.Record.Fuel, len(got.Plan.Moves))
			assert.Less(t, *got.Record.Fuel, int64(47e6), "%s, %s: a margin to the default fuel", c.name, in.Op)
			want, err := native.Replay(t.Context(), got.Record.Input, 0)
			require.NoError(t, err)
			assert.True(t, slices.Equal(want.Record.Output, got.Record.Output),
				"%s, %s: the answers differ", c.name, in.Op)
			if in.Op == pluginapi.OpRebalance {
				assert.GreaterOrEqual(t, len(got.Plan.Moves), c.moves, c.name)
			}
		}
	}
}

// The same holds from call to call for the largest types that have a memo, and patterns in it.
func TestMemoFitsTheDefaultFuel(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a large wasm module")
	}
	guest := module(t)
	for _, size := range []struct{ nodes, shards int }{{6, 240}, {100, 2048}, {100, 6500}} {
		r := rand.New(rand.NewPCG(1, 0))
		means := zipf(r, size.shards, 100*size.shards, 0.5, 100*float64(size.shards))
		l := newLive(t, r, size.nodes, 1, slices.Clone(means), logNormal(r, size.shards, 0.5))
		l.each = func() {
			for i, mean := range means {
				l.rate[i] = mean * r.ExpFloat64()
			}
		}
		most := int64(0)
		for round := range 60 {
			if l.run(2); round%10 != 2 {
				continue
			}
			in := *l.Snapshot
			in.Now, in.Busy = in.Now+2000, nil
			want, err := balanced.Strategy{}.Rebalance(&in)
			require.NoError(t, err)
			got := guest.Call(t.Context(), pluginapi.OpRebalance, &in, nil, 0)
			require.NoError(t, got.Err, "%+v", size)
			require.True(t, slices.Equal(pluginapi.AppendPlan(nil, &want), got.Record.Output), "the answers differ")
			most = max(most, *got.Record.Fuel)
		}
		t.Logf("%+v: %d fuel, a memo of %d bytes", size, most, len(l.Memo))
		assert.Less(t, most, int64(47e6), "%+v: a margin to the default fuel", size)
	}
}

// With a fixed limit of 50 million, the search among many nodes ends in time too.
func TestManyNodesFitAFixedLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a large wasm module")
	}
	guest := module(t)
	for _, rising := range []bool{false, true} {
		s := skew(rand.New(rand.NewPCG(1, 0)), cluster(260, 2600))
		if rising { // each node displaces all partners found so far
			own(s, func(i int) int { return i / 10 })
			slices.Sort(s.Load.Rate)
			slices.Sort(s.Load.Bytes)
		}
		got := guest.Call(t.Context(), pluginapi.OpRebalance, smooth(s), nil, 0)
		require.NoError(t, got.Err)
		assert.NotEmpty(t, got.Plan.Moves)
		assert.Less(t, *got.Record.Fuel, int64(47e6))
	}
}

// BenchmarkLargeClusters times whole calls of the module: encoding, isolation, metering, decoding and checks.
// digest-ns/op is how long the finished decision then waits, mostly for the digest of its input.
func BenchmarkLargeClusters(b *testing.B) {
	guest := module(b)
	for _, c := range largeCases {
		for _, in := range calls(large(c.change)) {
			b.Run(c.name+"/"+in.Op.String(), func(b *testing.B) {
				var d host.Decision
				var deciding time.Duration
				for b.Loop() {
					if in.Op == pluginapi.OpAllocate {
						d = guest.Allocate(b.Context(), &in.Snapshot, in.Shards)
					} else {
						d = guest.Rebalance(b.Context(), &in.Snapshot)
					}
					if deciding += d.Calls()[0].Elapsed; d.Err != nil {
						b.Fatal(d.Err)
					}
				}
				b.ReportMetric(float64(d.Calls()[0].Fuel), "fuel")
				b.ReportMetric(float64(b.Elapsed()-deciding)/float64(b.N), "digest-ns/op")
			})
		}
	}
}

// A small type works with as little memory as it did in earlier releases.
func TestSmallClusterFitsFourMiB(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a large wasm module")
	}
	rt, err := host.NewRuntime(t.Context(), host.Options{})
	require.NoError(t, err)
	defer func() { assert.NoError(t, rt.Close(t.Context())) }()
	wasm, _, _ := strategies.Builtin("balanced")
	guest, err := rt.Load(t.Context(), wasm, host.Limits{Budget: time.Minute, MemoryPages: 64}, nil)
	require.NoError(t, err)
	assert.NoError(t, guest.Rebalance(t.Context(), skew(rand.New(rand.NewPCG(1, 0)), cluster(3, 256))).Err)
}
