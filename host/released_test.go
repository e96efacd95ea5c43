package host_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// released returns a module of the archive.
func released(t *testing.T, file string) []byte {
	t.Helper()
	packed, err := os.ReadFile(file)
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	wasm, err := io.ReadAll(r)
	require.NoError(t, err)
	return wasm
}

// A node trusts a stored module as a built-in one only if the table has its digest.
func TestReleasedModulesAreKnownByName(t *testing.T) {
	if testing.Short() {
		t.Skip("decompresses every released module")
	}
	files, err := filepath.Glob("testdata/released/*.wasm.gz")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		want, _, _ := strings.Cut(filepath.Base(file), "-")
		name, _ := strategies.NameOf(host.DigestOf(released(t, file)))
		require.Equal(t, want, name, file)
	}
}

// largest is 100 000 shards on 100 nodes, the last of which has just joined, with all that release e9a7720 tells.
func largest() *pluginapi.Snapshot {
	r := rand.New(rand.NewPCG(5, 0))
	s := cluster(100, 100_000)
	for i := range s.Owners {
		s.Owners[i] = uint32(i % 99)
		s.Load.Entities = append(s.Load.Entities, r.Uint32N(1000))
		s.Load.Rate = append(s.Load.Rate, r.Uint32N(100))
	}
	answers.AddState(r, s)
	return s
}

// withLaterKeys returns s with every key that release e9a7720 does not know.
func withLaterKeys(r *rand.Rand, s *pluginapi.Snapshot) *pluginapi.Snapshot {
	later := *s
	later.Nodes = append([]pluginapi.Node(nil), s.Nodes...)
	for i := range later.Nodes {
		l := &later.Nodes[i].Load
		for _, f := range []*pluginapi.Figure{
			&l.RateFast, &l.RateSlow, &l.Work, &l.OtherRate, &l.OtherBytes,
			&l.OtherWork, &l.Busy, &l.Handled, &l.ServiceTime, &l.Delay, &l.Failures,
		} {
			*f = pluginapi.Known(r.Uint64N(1 << 32))
		}
		later.Nodes[i].Metrics = []pluginapi.NodeMetric{{Name: "sent", Value: uint64(i)}}
	}
	for shard := range s.Owners {
		l := &later.Load
		for _, c := range []*[]uint32{&l.RateFast, &l.RateSlow, &l.Work, &l.Age} {
			*c = append(*c, r.Uint32N(1<<20))
		}
		later.Standby2 = append(later.Standby2, uint32(r.IntN(len(s.Nodes)+1)-1))
		if shard%100 == 1 {
			later.Joining = append(later.Joining, pluginapi.Pin{Shard: uint32(shard), Node: r.IntN(len(s.Nodes))})
		}
	}
	if len(s.Owners) > 0 {
		later.Load.Metrics = []pluginapi.ShardMetric{{Name: "sent", Values: later.Load.Work}}
	}
	return &later
}

// A module of release e9a7720 skips the keys that came later, within the default limits at the largest size.
func TestReleasedModuleSkipsLaterKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	wasm := released(t, "testdata/released/leastshard-e9a7720.wasm.gz")
	s, snap := load(t, host.Compiler, wasm, host.Limits{}), largest()
	want := s.Rebalance(t.Context(), snap)
	require.NoError(t, want.Err)
	require.NotEmpty(t, want.Plan.Moves)
	got := s.Rebalance(t.Context(), withLaterKeys(rand.New(rand.NewPCG(6, 0)), snap))
	require.NoError(t, got.Err)
	require.Equal(t, want.Plan, got.Plan)
}

// The balanced of release 0866833 decides as it did, whatever the saturation of the nodes.
func TestReleasedBalancedIgnoresSaturation(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a Go module")
	}
	wasm := released(t, "testdata/released/balanced-0866833.wasm.gz")
	s, snap := load(t, host.Compiler, wasm, host.Limits{}), withLaterKeys(rand.New(rand.NewPCG(6, 0)), largest())
	got := s.Rebalance(t.Context(), snap)
	require.NoError(t, got.Err)
	require.NotEmpty(t, got.Plan.Moves)
	for i := range snap.Nodes {
		l := &snap.Nodes[i].Load
		for _, f := range []*pluginapi.Figure{
			&l.OtherWork, &l.Busy, &l.Handled, &l.ServiceTime, &l.Delay, &l.Failures,
		} {
			*f = pluginapi.Figure{}
		}
	}
	require.Equal(t, s.Rebalance(t.Context(), snap).Plan, got.Plan)
}
