package cli

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

// savedState was saved from nodes a to f in three zones. Its type counter has 60 shards with two standbys each.
const savedState = "testdata/plan-state.json"

func TestPlanOffline(t *testing.T) {
	for flags, code := range map[string]int{
		"--lose f": 0, "--lose zone=z2": exitDegraded, "--lose zone!=z1": exitUnsafe,
		"--drain d,e --add 1,zone=z2,like=b --reshard counter=120":          0,
		"--set type.counter.require=zone!=z3":                               exitDegraded,
		"--load-factor 4 --node-rate 60":                                    exitUnsafe,
		"--load-factor 4 --node-rate 60 --fewest-nodes":                     0,
		"--load-factor 4":                                                   exitUnknown,
		"--node-rate 1 --fewest-nodes":                                      exitUnsafe,
		"--drain f --strategy counter=../../host/testdata/attack/exit.wasm": exitUnsafe,

		"--lose z2": 1, "--strategy counter=plan.go": 1, "--from plan.go": 1, "--save testdata": 1,
		"--add x": 2, "--add 0": 2, "--add 1,rack=2": 2, "--set x": 2, "--reshard counter": 2, "--strategy x": 2,
		"--load-factor 0": 2, "--load-factor NaN": 2,
	} {
		out, errs := drover(t, code, strings.Fields("cluster plan --from "+savedState+" "+flags)...)
		if code == 1 || code == 2 {
			assert.Contains(t, errs, "\nhint: ", flags)
		} else {
			assert.Contains(t, out, "\nverdict: ", flags)
		}
	}
}

// The saved files have the state before the change.
func TestPlanSavesStateAndScenario(t *testing.T) {
	state, scenarios := filepath.Join(t.TempDir(), "state.json"), filepath.Join(t.TempDir(), "cluster.toml")
	drover(t, 0, "cluster", "plan", "--from", savedState, "--lose", "f", "--save", state, "--save-scenario", scenarios)
	out, _ := drover(t, 0, "cluster", "plan", "--from", state, "--json")
	var v spec.PlanView
	require.NoError(t, json.Unmarshal([]byte(out), &v))
	assert.Equal(t, 10, v.Nodes[5].Now.Shards)

	all, err := scenario.Load(scenarios)
	require.NoError(t, err)
	in, err := all[0].Cluster.Snapshot()
	require.NoError(t, err)
	assert.Len(t, in.Candidates, 6)
	assert.Len(t, in.Standby2, 60)
	assert.Positive(t, in.Load.Bytes[0])
}

// A dry run changes nothing. Without it, a drain or a leave warns and goes ahead, even if there is no plan.
func TestRemovalsAreChecked(t *testing.T) {
	for _, line := range []string{"drain", "drain a", "drain a b", "drain zone=z1", "drain a --type counter", "leave"} {
		n := &httpapitest.Node{}
		out, code := against(n, strings.Fields("cluster "+line+" --dry-run")...)
		assert.Equal(t, exitDegraded, code, out)
		assert.Empty(t, n.Calls(), line)
		out, code = against(n, strings.Fields("cluster "+line)...)
		assert.Zero(t, code, out)
		assert.Contains(t, out, "warning: 1 shard of counter", line)
		assert.Len(t, n.Calls(), 1, line)
	}

	n := &httpapitest.Node{}
	older := httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(older, spec.Plan, func(context.Context, spec.PlanRequest) (spec.PlanView, error) {
		return spec.PlanView{}, &problem.Error{Kind: problem.NotFound}
	})
	server := httptest.NewServer(older)
	defer server.Close()
	for flags, code := range map[string]int{
		"b --dry-run": 1, "b x": 1, "zone=z9": 1, "a b --type counter": 2, "b --undo --dry-run": 2,
	} {
		drover(t, code, strings.Fields("cluster drain --address "+server.URL+" "+flags)...)
	}
	assert.Empty(t, n.Calls())
	_, errs := drover(t, 0, "cluster", "drain", "b", "--address", server.URL)
	assert.Contains(t, errs, "was not checked")
}

func TestMembersNamesSinglePoints(t *testing.T) {
	api := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(api, spec.Members, httpapi.Local(func() spec.MembersView {
		return spec.MembersView{SinglePoints: []spec.SinglePointsView{{Type: "kv", Zones: []string{"z1"}}}}
	}))
	server := httptest.NewServer(api)
	defer server.Close()
	out, _ := drover(t, 0, "cluster", "members", "--address", server.URL)
	assert.Contains(t, out, "writes to kv: zone z1\n")
}

// A persistent drain outlasts its node's process, so --undo must accept the name of a stopped node.
func TestUndoOfDrainsOnStoppedNodes(t *testing.T) {
	for flags, want := range map[string]struct{ code, calls int }{
		"a b --undo": {0, 2}, "a,b --undo": {0, 2}, "zone=z1 --undo": {0, 1}, "a x --undo": {1, 0}, "a b": {1, 0},
	} {
		n := &httpapitest.Node{}
		api := httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler))
		httpapi.Handle(api, spec.Members, httpapi.Local(func() spec.MembersView {
			return spec.MembersView{Members: []spec.MemberView{
				{Name: "a", Zone: "z1", State: spec.MemberDraining}, {Name: "b", Zone: "z1", State: spec.MemberLeft},
			}}
		}))
		server := httptest.NewServer(api)
		t.Cleanup(server.Close)
		drover(t, want.code, strings.Fields("cluster drain --address "+server.URL+" "+flags)...)
		assert.Len(t, n.Calls(), want.calls, flags)
	}
}

func TestPersistentDrainSaysHowToEndIt(t *testing.T) {
	out, code := against(&httpapitest.Node{}, "cluster", "drain", "a", "b", "--persist")
	assert.Zero(t, code, out)
	assert.Contains(t, out, "drover cluster drain a,b --undo")
	out, _ = against(&httpapitest.Node{}, "cluster", "drain", "a", "b")
	assert.NotContains(t, out, "--undo")
}

// The plan names a module by the digest that `strategy sign` and `strategy swap` give it.
func TestPlanStripsALargeDebugBuild(t *testing.T) {
	module := []byte("\x00asm\x01\x00\x00\x00")
	dwarf := append([]byte("\x0b.debug_info"), make([]byte, host.MaxModuleBytes)...)
	path := filepath.Join(t.TempDir(), "debug.wasm")
	size := binary.AppendUvarint([]byte{0}, uint64(len(dwarf)))
	require.NoError(t, os.WriteFile(path, slices.Concat(module, size, dwarf), 0o600))

	var f planFlags
	require.NoError(t, f.parseStrategy("cart="+path))
	assert.Equal(t, host.DigestOf(module).String(), f.request.Strategies[0].Strategy)
}
