package host_test

import (
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/pluginapi"
)

// probes are guests that tell as moves what their SDK says of a snapshot, and how each is
// built beside its SDK. They are built anew, for it is the SDK as it is that they ask.
var probes = []struct{ name, sdk, has, build string }{
	{
		"c", "c/drover.h", "command -v clang && command -v wasm-ld",
		"clang -Wall -Wextra -Werror --target=wasm32 -O2 -mbulk-memory -nostdlib -fno-builtin -Wl,--no-entry " +
			"-Wl,--stack-first -Wl,-z,stack-size=65536 -o probe.wasm probe.c",
	},
	{
		"rs", "rust/drover", `test -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)"`,
		`flags="--edition 2021 --target wasm32-unknown-unknown -C opt-level=3 -C panic=abort"
		rustc $flags --crate-type rlib --crate-name drover -o libdrover.rlib drover/src/lib.rs &&
		rustc $flags -C link-arg=-zstack-size=65536 --crate-type cdylib --extern drover=libdrover.rlib -o probe.wasm probe.rs`,
	},
	{"ts", "assemblyscript/drover.ts", "command -v asc", "asc probe.ts -O3 --runtime stub --use abort=drover/abort " +
		"-o probe.wasm"},
}

// told is what a probe should tell: the same by pluginapi.
func told(s *pluginapi.Snapshot) (plan pluginapi.Plan, err error) {
	u, err := s.Config.Uint("u", 7)
	if err != nil {
		return plan, err
	}
	b, err := s.Config.Bool("b", true)
	if err != nil {
		return plan, err
	}
	if plan.Reason, err = s.Config.String("größe", "default"); err != nil {
		return plan, err
	}
	bit := map[bool]int{true: 1}
	p := s.Placement()
	plan.Moves = []pluginapi.Move{
		{Shard: uint32(u >> 32), Target: int(uint32(u) >> 1), Reason: plan.Reason},
		{Shard: uint32(u & 1), Target: bit[b]}, {Target: p.Homed},
	}
	for node, count := range p.Counts {
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(node), Target: count})
	}
	for i := range s.Nodes {
		all := s.Nodes[i].Load.Shards
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(all.Or(5)), Target: bit[all.Known]},
			pluginapi.Move{Shard: uint32(s.Nodes[i].Load.Bytes.Or(math.MaxUint64))})
	}
	for shard, read := range s.Load.Read {
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: read, Target: int(s.Load.Write[shard])})
	}
	for shard := range s.Owners {
		node, kept := p.Kept(uint32(shard))
		if !kept {
			node = 99999
		}
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(bit[p.Movable(uint32(shard))]), Target: node})
	}
	plan.Moves = plan.Moves[:min(uint64(len(plan.Moves)), s.MaxMoves)]
	plan.Standbys = toldAsStandbys(s)
	return plan, nil
}

// toldAsStandbys is what a probe should tell of replicas and smoothed load.
func toldAsStandbys(s *pluginapi.Snapshot) []pluginapi.StandbyMove {
	if len(s.Standby) == 0 {
		return nil
	}
	moves := []pluginapi.StandbyMove{}
	if len(s.Standby2) == 0 {
		return moves
	}
	tell := func(shard, from, to uint32) {
		moves = append(moves, pluginapi.StandbyMove{Shard: shard, From: int(from), To: int(to)})
	}
	for _, j := range s.Joining {
		tell(j.Shard, uint32(j.Node), 0)
	}
	low := func(f pluginapi.Figure) uint32 { return uint32(f.Or(math.MaxUint64)) }
	for _, n := range s.Nodes {
		tell(low(n.Load.RateFast), low(n.Load.RateSlow)>>1, low(n.Load.Work)>>1)
		tell(low(n.Load.OtherRate), low(n.Load.OtherBytes)>>1, low(n.Load.OtherWork)>>1)
		tell(low(n.Load.Busy), low(n.Load.Handled)>>1, low(n.Load.ServiceTime)>>1)
		tell(low(n.Load.Delay), low(n.Load.Failures)>>1, 0)
	}
	for i, second := range s.Standby2 {
		tell(second, s.Load.Age[i], s.Load.Work[i])
		tell(uint32(i), s.Load.RateFast[i], s.Load.RateSlow[i])
	}
	return moves[:min(uint64(len(moves)), s.MaxMoves)]
}

// placesStandbys checks that a probe names each shard's standbys as its input has them: none, either one, or both.
func placesStandbys(t *testing.T, g *bareGuest) {
	const none = pluginapi.NoOwner
	s := cluster(30, 4)
	s.Standby, s.Standby2 = []uint32{none, 2, none, 29}, []uint32{none, none, 1, 0}
	homes, err := pluginapi.DecodeHomes(g.ask("drover_allocate",
		pluginapi.AppendInput(nil, pluginapi.OpAllocate, s, []uint32{0, 1, 2, 3})), 4)
	require.NoError(t, err)
	require.Equal(t, [][]int{nil, {2}, {1}, {29, 0}}, homes.Standbys)
}

// The SDKs count shards and read configuration as pluginapi does, and what they
// write is well-formed whatever its length.
func TestSDKsSayWhatPluginapiSays(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compilers of guest languages")
	}
	// the distribution's first, as in plugins-examples/build.sh
	t.Setenv("PATH", "/usr/bin"+string(os.PathListSeparator)+os.Getenv("PATH"))
	for _, probe := range probes {
		t.Run(probe.name, func(t *testing.T) {
			if err := exec.CommandContext(t.Context(), "sh", "-c", probe.has).Run(); err != nil {
				require.Empty(t, os.Getenv("ALL_LANGUAGES"), "no compiler for %s", probe.sdk)
				t.Skipf("no compiler for %s", probe.sdk)
			}
			statesGoals(t, buildProbe(t, probe.sdk, "goal."+probe.name, probe.build))
			g := buildProbe(t, probe.sdk, "probe."+probe.name, probe.build)
			statesNoGoal(t, g)

			same := func(s *pluginapi.Snapshot) {
				t.Helper()
				want, wrong := told(s)
				got, err := pluginapi.DecodePlan(g.ask("drover_rebalance",
					pluginapi.AppendInput(nil, pluginapi.OpRebalance, s, nil)))
				if wrong != nil {
					var failed *pluginapi.Failure
					require.ErrorAs(t, err, &failed, "%v", wrong)
					require.True(t, strings.HasPrefix(wrong.Error(), failed.Message), "%q, not %q", failed.Message,
						wrong)
					return
				}
				require.NoError(t, err)
				require.Equal(t, want.Reason, got.Reason)
				require.True(t, slices.Equal(want.Moves, got.Moves), "%+v", s)
				require.Equal(t, want.Standbys, got.Standbys)
				require.Equal(t, s.Memo, got.Memo)
			}
			for _, value := range []any{
				nil, 0, 7, -1, int64(math.MinInt64), uint64(math.MaxUint64), 1 << 40, 1.5, 3.0, true, false, "", "x",
				strings.Repeat("é", 12), strings.Repeat("é", 128),
				strings.Repeat("😀", 1<<14), []any{1}, map[string]any{"u": 3},
			} {
				for _, key := range []string{"u", "b", "größe"} {
					s := cluster(3, 5)
					var err error
					s.Config, err = pluginapi.NewConfig(map[string]any{key: value, "a": []any{"u", 1.5},
						"other": map[string]any{"b": 1}})
					require.NoError(t, err)
					same(s)
				}
			}
			r := rand.New(rand.NewPCG(11, 0))
			for range 300 {
				s, _ := answers.Random(r)
				s.MaxMoves *= 10
				if r.IntN(3) == 0 {
					answers.AddState(r, s)
					if r.IntN(3) > 0 {
						s = withLaterKeys(r, s)
						s.Nodes[0].Load = pluginapi.NodeLoad{}
					}
				}
				for range min(r.IntN(9), len(s.Owners)) { // some shards are several of these, or twice one
					shard, node := uint32(r.IntN(len(s.Owners))), r.IntN(len(s.Nodes))
					s.Busy = append(s.Busy, pluginapi.Busy{Shard: shard, Target: node})
					s.Waiting = append(s.Waiting, shard, uint32(r.IntN(len(s.Owners))))
					s.Pinned = append(s.Pinned, pluginapi.Pin{Shard: uint32(r.IntN(len(s.Owners))), Node: node},
						pluginapi.Pin{Shard: shard, Node: node})
				}
				same(s)
			}
			workers := cluster(3, 5)
			workers.Stoppable, workers.MaxShards = true, 300 // a probe then remembers that number
			plan, err := pluginapi.DecodePlan(g.ask("drover_rebalance",
				pluginapi.AppendInput(nil, pluginapi.OpRebalance, workers, nil)))
			require.NoError(t, err)
			require.Equal(t, []byte{44, 1, 0, 0, 0, 0, 0, 0}, plan.Memo)
			placesStandbys(t, g)
			for _, n := range []int{0, 23, 24, 255, 256, 65535, 65536} {
				s := cluster(3, n)
				s.MaxMoves = math.MaxUint64
				for i := range n {
					s.Memo = append(s.Memo, byte(i))
				}
				same(s)
				shards := make([]uint32, n)
				for i := range shards {
					shards[i] = uint32(i)
				}
				homes, err := pluginapi.DecodeHomes(g.ask("drover_allocate",
					pluginapi.AppendInput(nil, pluginapi.OpAllocate, s, shards)), n)
				require.NoError(t, err)
				require.Nil(t, homes.Standbys)
				for i, node := range homes.Nodes {
					require.Equal(t, i, node)
				}
			}

			var failed *pluginapi.Failure
			require.ErrorAs(t, pluginapi.DecodeConfigured(g.ask("drover_configure", []byte{0xa0})), &failed,
				"a long text is cut between characters, if at all")
			require.True(t, strings.HasPrefix(failed.Message, strings.Repeat("é", 100)), failed.Message)
			d := g.description()
			require.ElementsMatch(t, []pluginapi.ConfigKey{
				{Key: "u", Type: "uint", Default: int64(0)}, {Key: "b", Type: "bool", Default: false},
				{Key: "größe", Type: "string", Default: ""},
			}, d.Config)
			require.True(t, d.IgnoresCapacity)
		})
	}
}

func buildProbe(t *testing.T, sdk, source, command string) *bareGuest {
	build := exec.CommandContext(t.Context(), "sh", "-c", `cp -R "$1" . && cp "$2" "$3" && `+command, "sh",
		absolute(t, "../plugins-examples/"+sdk), absolute(t, "testdata/probe/"+source), "probe"+filepath.Ext(source))
	build.Dir = t.TempDir()
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	wasm, err := os.ReadFile(filepath.Join(build.Dir, "probe.wasm"))
	require.NoError(t, err)
	return bareGuestOf(t, wasm)
}

func absolute(t testing.TB, path string) string {
	path, err := filepath.Abs(filepath.FromSlash(path))
	require.NoError(t, err)
	return path
}
