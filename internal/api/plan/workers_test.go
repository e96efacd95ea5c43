package plan

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// withWorkers adds the worker type poller to a cluster. Its workers are named like the nodes, and dealt to the same
// zones. Each has perWorker shards with a cost of 10, and may have most.
func withWorkers(t testing.TB, workers, perWorker int, most uint32) State {
	return withFleet(t, workers, perWorker, most, false)
}

// withFleet is withWorkers, with workers that prepare and names if named is set. Shard i is then called si, and every
// second one requires the zone of its owner. Of further names, one is paused, and the others have been deleted.
func withFleet(t testing.TB, workers, perWorker int, most uint32, named bool) State {
	from := triples.state(t)
	state := coordinator.NewState(coordinator.Mutations{})
	require.NoError(t, state.Restore(from.Leader.Snapshot))
	apply := func(e protocol.Entry) { require.Empty(t, state.Apply(state.Index()+1, 0, &e).Detail) }
	first, shards := state.Members()[0], max(workers, 1)*perWorker
	regions := []protocol.RegionInfo{{}, {
		Type: "poller", NumShards: uint32(shards),
		Workers: &protocol.WorkerSettings{Lease: 10_000, Timeout: 30_000, MaxShards: most, Metrics: []string{"cost"}},
	}}
	if named {
		regions[1].NumShards, regions[1].Workers.MaxNames = sharding.MaxShards, sharding.MaxShards
	}
	state.FiledRules("kv", func(_ sharding.NodeID, g *protocol.RegionInfo) { regions[0] = *g })
	register := &protocol.RegisterNode{Member: first.Member, Info: first.Info, Regions: regions}
	apply(protocol.Entry{Kind: protocol.KindRegister, Register: register})
	active := &protocol.SetStrategy{Type: "poller", Spec: builtinSpec("leastshard")}
	active.Spec.Source = "active"
	apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: active})
	edit := func(e protocol.EditNames) {
		e.Type = "poller"
		apply(protocol.Entry{Kind: protocol.KindEditNames, EditNames: &e})
	}
	var unwanted []string
	for i := 0; named && i < 3*shards; i++ {
		name := protocol.NamedShard{Name: fmt.Sprint("s", i)}
		if i >= shards {
			unwanted = append(unwanted, name.Name)
		} else if i%2 == 1 {
			name.Require = fmt.Sprint("zone=z", i/perWorker%3)
		}
		edit(protocol.EditNames{Put: []protocol.NamedShard{name}})
	}
	changes := protocol.WorkerChanges{Type: "poller"}
	homes := &protocol.AssignHomes{Type: "poller", Decision: protocol.Decision{Cause: protocol.CauseOperator}}
	for k := range workers {
		id := sha256.Sum256(fmt.Append(nil, "worker", k))
		who := sharding.Member{Node: sharding.NodeID(fmt.Sprint("n", k)), Incarnation: sharding.Incarnation(id[:])}
		info := protocol.NodeInfo{Zone: fmt.Sprint("z", k%3), Prepares: named}
		changes.Joined = append(changes.Joined, protocol.JoinedWorker{Member: who, Info: info})
		cost := protocol.Metric{Type: "poller", Name: "cost"}
		for i := range perWorker {
			shard := sharding.ShardID(k*perWorker + i)
			homes.Homes = append(homes.Homes, protocol.Home{Shard: shard, Owner: who})
			cost.Shards = append(cost.Shards, protocol.ShardValue{Shard: shard, Value: 10})
		}
		from.Leader.Members = append(from.Leader.Members,
			coordinator.CapturedMember{Member: who, Report: &protocol.NodeLoad{Metrics: []protocol.Metric{cost}}})
	}
	update := &protocol.UpdateWorkers{Types: []protocol.WorkerChanges{changes}}
	apply(protocol.Entry{Kind: protocol.KindUpdateWorkers, UpdateWorkers: update})
	if workers > 0 {
		apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: homes})
	}
	if named {
		homes.Homes = []protocol.Home{{Shard: sharding.ShardID(shards), Owner: changes.Joined[0].Member}}
		apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: homes})
		edit(protocol.EditNames{Pause: unwanted[:1], Delete: unwanted[1:]})
		shards = int(state.Type("poller").NumShards())
	}
	var err error
	from.Leader.Snapshot, err = state.Snapshot()
	require.NoError(t, err)
	from.Leader.Loads["poller"] = make([]coordinator.CapturedLoad, shards)
	from.OnNode, from.Workers = true, CountWorkers(from.Leader, state.Members())
	return from
}

func TestPlansWithWorkers(t *testing.T) {
	state := withWorkers(t, 6, 10, 16)
	of := func(r request) request { r.Workers = "poller"; return r }
	for name, c := range map[string]struct {
		request request
		want    string
		after   string // the workers, and the shards of the emptiest and the fullest
	}{
		"no change":            {request{}, "safe", "{6 10 10}"},
		"a node":               {lose("n4"), "safe", "{6 10 10}"},
		"a drained node":       {drain("n4"), "safe", "{6 10 10}"},
		"a worker":             {of(lose("n0")), "safe", "{5 12 12}"},
		"a zone":               {of(lose("zone=z0")), "safe", "{4 15 15}"},
		"above max_shards":     {of(lose("n0,n1,n2")), "unsafe down", "{3 16 16}"},
		"a drain":              {request{Drain: []string{"n1"}, DrainType: "poller"}, "safe", "{5 12 12}"},
		"a drain without room": {of(drain("n0,n1,n2")), "unsafe stuck", "{3 16 16}"},
		"more workers":         {of(request{Add: []spec.PlanAddition{{Count: 4}}}), "safe", "{10 6 6}"},
		"a rule":               {set("type.poller.require", "zone!=z0"), "safe", "{4 15 15}"},
		"a reshard": {
			request{Reshards: []spec.PlanReshard{{Type: "poller", Shards: 18}}}, "unsafe down", "{6 3 3}",
		},
		"a strategy": {
			request{Strategies: []spec.PlanStrategy{{Type: "poller", Strategy: "builtin:leastshard"}}},
			"safe", "{6 10 10}",
		},
	} {
		v, err := Run(t.Context(), state, c.request, newTrial(t))
		require.NoError(t, err, name)
		assert.Equal(t, c.want, outcome(v), "%s: %v", name, v.Findings)
		assert.Equal(t, c.after, fmt.Sprint(v.Workers[0].After), name)
		assert.Len(t, v.Nodes, triples.nodes, name)
	}
	_, err := Run(t.Context(), state, of(lose("nobody")), newTrial(t))
	assert.ErrorContains(t, err, "has no worker")
}

// A node rehearses and plans with more workers than it would simulate nodes, and the strategy sees their metrics.
func TestRehearsalOnAThousandWorkers(t *testing.T) {
	state, sizes := withWorkers(t, 1000, 10, 20_000), map[int]bool{}
	require.NoError(t, state.CheckSize(0, 0))
	isNext := func(s protocol.StrategySpec) bool { return s.Source == "next" }
	calls := altered{newTrial(t), isNext, func(in *pluginapi.Snapshot, _ *coordinator.StrategyAnswered) {
		if cost := in.Load.Metric("cost"); len(cost) > 0 && cost[0] >= 10 && cost[0] != pluginapi.UnknownLoad {
			sizes[len(in.Nodes)] = true
		}
	}}
	found, err := Rehearse(t.Context(), state, "poller", builtinSpec("leastshard"), calls)
	require.NoError(t, err)
	assert.Empty(t, found)
	assert.True(t, sizes[1000] && sizes[24], "the numbers of workers in calls with the metric: %v", sizes)

	calls.change = func(in *pluginapi.Snapshot, r *coordinator.StrategyAnswered) {
		r.Plan.Moves = []pluginapi.Move{{Target: (in.OwnerOf(0) + 1) % len(in.Nodes)}}
	}
	found, err = Rehearse(t.Context(), state, "poller", builtinSpec("leastshard"), calls)
	require.NoError(t, err)
	require.NotEmpty(t, found)
	assert.Equal(t, finding.NeverSettles, found[0].Name)
}

func TestRehearsalWithoutWorkersIsIncomplete(t *testing.T) {
	state := withWorkers(t, 0, 10, 10)
	_, err := Rehearse(t.Context(), state, "poller", builtinSpec("leastshard"), newTrial(t))
	assert.ErrorContains(t, err, "has no worker")
}

func TestRehearsalOfEntitiesBesideWorkers(t *testing.T) {
	found, err := Rehearse(t.Context(), withWorkers(t, 6, 10, 16), "kv", builtinSpec("leastshard"), newTrial(t))
	require.NoError(t, err)
	assert.Empty(t, found)
}

// rationed fails once strategies have been called too often.
type rationed struct {
	Trial
	left int
}

func (r *rationed) Call(ask coordinator.AskStrategy) (coordinator.StrategyAnswered, error) {
	r.left--
	if r.left < 0 {
		return coordinator.StrategyAnswered{}, errors.New("too many calls")
	}
	return r.Trial.Call(ask)
}

// The strategy is not asked again and again for shards that no worker can take.
func TestPlanEndsWhenWorkersAreFull(t *testing.T) {
	for _, c := range []struct {
		most        uint32
		lost, after string
	}{{103, "zone=z2", "{67 103 103}"}, {101, "n9", "{99 101 101}"}, {100, "n9", "{99 100 100}"}} {
		r := lose(c.lost)
		r.Workers = "poller"
		v, err := Run(t.Context(), withWorkers(t, 100, 100, c.most), r, &rationed{newTrial(t), 200})
		require.NoError(t, err, c)
		assert.Equal(t, "unsafe down", outcome(v), c)
		assert.Equal(t, c.after, fmt.Sprint(v.Workers[0].After), c)
	}
}
