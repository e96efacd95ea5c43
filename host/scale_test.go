package host_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

var allReleased = flag.Bool("released", false, "call every released module at the largest sizes, not only the dearest")

// realCluster returns an input of 100,000 shards with all that real nodes report. The last nodes have just joined.
func realCluster(nodes, joined int, metrics ...string) *pluginapi.Snapshot {
	const shards = 100_000
	r, known := rand.New(rand.NewPCG(1, 0)), pluginapi.Known
	s := &pluginapi.Snapshot{Type: "counter", Now: 18e11, Seed: 1, MaxMoves: 1024}
	for i := range nodes {
		n := pluginapi.Node{Name: fmt.Sprintf("drover-%04d", i), Addr: fmt.Sprintf("10.0.%d.%d:7947", i/250, i%250),
			Incarnation: fmt.Sprintf("%016x", r.Uint64()), State: pluginapi.StateUp, Version: "v0.7.0", Weight: 100,
			Roles: []string{"coordinator", "region"}, Zone: fmt.Sprint("z", i%3),
			Coord: pluginapi.Coord{Vec: slices.Repeat([]float64{r.Float64() / 1000}, 8), Error: 0.1},
			Load: pluginapi.NodeLoad{CPU: known(300), Mem: known(400), Entities: known(1e4), Rate: known(1000),
				Depth: known(2), Disk: known(300), DiskFree: known(1e11), Bytes: known(1e10), Read: known(1e5),
				Write: known(1e5), Shards: known(uint64(shards / nodes)), RateFast: known(1e6), RateSlow: known(1e6),
				Work: known(1e5), OtherRate: known(0), OtherBytes: known(0), OtherWork: known(0), Busy: known(1e5),
				Handled: known(1e6), ServiceTime: known(100), Delay: known(20), Failures: known(0)}}
		for _, name := range metrics {
			n.Metrics = append(n.Metrics, pluginapi.NodeMetric{Name: name, Value: 1e6})
		}
		s.Nodes, s.Candidates = append(s.Nodes, n), append(s.Candidates, i)
	}
	l, old := &s.Load, uint32(nodes-joined)
	for i := range uint32(shards) {
		s.Owners = append(s.Owners, i%old)
		s.Standby, s.Standby2 = append(s.Standby, (i+1)%old), append(s.Standby2, (i+2)%old)
		rate := uint32(1e4 * math.Exp(r.NormFloat64()/2))
		l.Rate, l.RateSlow, l.Work = append(l.Rate, rate/1000), append(l.RateSlow, rate), append(l.Work, rate/10)
		l.Bytes, l.Age = append(l.Bytes, uint64(1<<26*math.Exp(r.NormFloat64()/2))), append(l.Age, 3600)
	}
	l.Entities, l.Read, l.Write, l.RateFast = l.Rate, l.Work, l.Work, l.RateSlow
	for _, name := range metrics {
		l.Metrics = append(l.Metrics, pluginapi.ShardMetric{Name: name, Values: l.RateSlow})
	}
	return s
}

// fitsAtScale checks that the default limits suffice for the largest calls of a leader, with a margin in fuel.
func fitsAtScale(t *testing.T, s *host.Strategy, margin float64, metrics ...string) {
	for _, nodes := range []int{1000, 4096} {
		in := realCluster(nodes, 1, metrics...)
		check := func(op pluginapi.Op, shards []uint32) {
			res := s.Call(t.Context(), op, in, shards, 0)
			if rec := res.Record; assert.NoError(t, res.Err, "%d nodes, %s", nodes, op) {
				t.Logf("%d nodes, %d metrics, %s: %d of %d million, %d MiB, %d moves", nodes, len(metrics), op,
					*rec.Fuel/1e6, rec.FuelLimit/1e6, rec.Pages/16, len(res.Plan.Moves))
				assert.LessOrEqual(t, int64(margin*float64(*rec.Fuel)), rec.FuelLimit, "%d nodes, %s", nodes, op)
			}
		}
		check(pluginapi.OpRebalance, nil)
		in = realCluster(nodes, nodes/11, metrics...)
		check(pluginapi.OpRebalance, nil)
		shards := make([]uint32, max(scheduler.ShardsPerCallOn(nodes), s.MostShards()))
		for i := range shards {
			shard := uint32(i * (len(in.Owners) / len(shards)))
			shards[i], in.Owners[shard] = shard, pluginapi.NoOwner
			in.Standby[shard], in.Standby2[shard] = pluginapi.NoOwner, pluginapi.NoOwner
		}
		check(pluginapi.OpAllocate, shards)
	}
}

func TestBuiltinsFitTheDefaultLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	for _, name := range strategies.Names() {
		t.Run(name, func(t *testing.T) { fitsAtScale(t, prepare(t, builtin(t, host.Compiler, name), nil), 1.5) })
	}
	t.Run("balanced by a metric", func(t *testing.T) {
		config, err := pluginapi.NewConfig(map[string]any{"traffic": "sent"})
		require.NoError(t, err)
		fitsAtScale(t, prepare(t, builtin(t, host.Compiler, "balanced"), config), 1.5, "sent", "connections")
	})
}

// A cluster goes on running the module that it has activated. Each takes seconds to compile, so by default only the
// one that needs the most fuel is called.
func TestReleasedModulesFitTheDefaultLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	files, err := filepath.Glob("testdata/released/*.wasm.gz")
	require.NoError(t, err)
	if !*allReleased {
		files = []string{"testdata/released/rendezvous-8718fb5.wasm.gz"}
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			fitsAtScale(t, load(t, host.Compiler, released(t, file), host.Limits{}), 1.2)
		})
	}
}
