package plan

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/sharding"
)

// edited returns a state after one more entry.
func edited(t *testing.T, from State, entry func(*metadata.State) protocol.Entry) State {
	state := coordinator.NewState(coordinator.Mutations{})
	require.NoError(t, state.Restore(from.Leader.Snapshot))
	e := entry(state)
	require.Empty(t, state.Apply(state.Index()+1, 0, &e).Detail)
	var err error
	from.Leader.Snapshot, err = state.Snapshot()
	require.NoError(t, err)
	return from
}

func TestWhatIsNotJudgedIsNotSafe(t *testing.T) {
	silent, idle := pairs.state(t), pairs.state(t)
	silent.Leader.Members[3].Report = nil
	clear(idle.Leader.Loads["kv"])

	newcomer := withWorkers(t, 6, 10, 100)
	who := newcomer.Leader.Members[len(newcomer.Leader.Members)-1].Member
	who.Node, who.Incarnation[0] = "anywhere", ^who.Incarnation[0]
	newcomer = edited(t, newcomer, func(*metadata.State) protocol.Entry {
		joined := []protocol.WorkerChanges{{Type: "poller", Joined: []protocol.JoinedWorker{{Member: who}}}}
		return protocol.Entry{Kind: protocol.KindUpdateWorkers, UpdateWorkers: &protocol.UpdateWorkers{Types: joined}}
	})
	newcomer.Leader.Members = append(newcomer.Leader.Members,
		coordinator.CapturedMember{Member: who, Report: &protocol.NodeLoad{}})

	failing := withWorkers(t, 6, 10, 100)
	failing.Types = map[sharding.TypeName]TypeChecks{"poller": {Failing: 1}}

	ailing := withWorkers(t, 2, 10, 100)
	ill := protocol.SetHealth{
		Member:     ailing.Leader.Members[len(ailing.Leader.Members)-1].Member,
		Conditions: protocol.Conditions{{Fault: protocol.FaultService, Type: "poller", Message: "no database"}},
	}
	ailing = edited(t, ailing, func(*metadata.State) protocol.Entry {
		changes := []protocol.WorkerChanges{{Type: "poller", Health: []protocol.SetHealth{ill}}}
		return protocol.Entry{Kind: protocol.KindUpdateWorkers, UpdateWorkers: &protocol.UpdateWorkers{Types: changes}}
	})
	for name, c := range map[string]struct {
		state   State
		request request
		want    string
	}{
		"no node rate":       {pairs.state(t), request{LoadFactor: 10}, "unknown unjudged"},
		"less load":          {pairs.state(t), request{LoadFactor: 0.5}, "safe"},
		"no traffic":         {idle, request{LoadFactor: 10, NodeRate: 100}, "unknown unjudged"},
		"a silent node":      {silent, lose("n4"), "unknown unjudged"},
		"unsafe in any case": {silent, lose("n0,n1"), "unsafe quorum"},
		"no limit of workers": {
			withWorkers(t, 6, 10, 100), request{LoadFactor: 2, NodeRate: 1e6}, "unknown unjudged",
		},
		"a worker has no zone": {
			newcomer, request{Lose: []string{"zone=z0"}, Workers: "poller"}, "unknown unjudged",
		},
		"and no zone is lost":      {newcomer, request{Lose: []string{"name=n0"}, Workers: "poller"}, "safe"},
		"a shard has just failed":  {failing, request{}, "unknown unjudged"},
		"a healthy worker is left": {ailing, request{}, "safe"},
		"only an unhealthy one":    {ailing, request{Lose: []string{"n0"}, Workers: "poller"}, "unknown unjudged"},
	} {
		v, err := Run(t.Context(), c.state, c.request, newTrial(t))
		require.NoError(t, err, name)
		assert.Equal(t, c.want, outcome(v), "%s: %v", name, v.Findings)
	}
}

// Each of six workers has a cost of 100.
func TestWorkersAreJudgedByTheLimitsOfTheirPolicy(t *testing.T) {
	for name, c := range map[string]struct {
		limit             policy.Limit
		request           request
		named, unreported bool
		declared          bool // the names whose values are lacking
		want              string
	}{
		"within":       {request: request{LoadFactor: 1.2}, want: "safe"},
		"above":        {request: request{LoadFactor: 10}, want: "unsafe overload"},
		"just above":   {request: request{LoadFactor: 1.34}, want: "unsafe overload"},
		"names within": {request: request{LoadFactor: 1.2}, named: true, want: "safe"},
		"names above":  {request: request{LoadFactor: 10}, named: true, want: "unsafe overload"},
		"a small loss": {request: lose("n0"), want: "safe"},
		"a large loss": {request: lose("n0,n1"), want: "unsafe overload"},
		"a hard limit": {limit: policy.Limit{Hard: true}, request: lose("n0,n1"), want: "unsafe down"},
		"only shards": {
			limit: policy.Limit{Of: policy.Shards}, request: request{LoadFactor: 2}, want: "unknown unjudged",
		},
		"values lacking":  {request: lose("n0"), unreported: true, want: "unknown unjudged"},
		"values declared": {request: lose("n0"), named: true, unreported: true, declared: true, want: "safe"},
	} {
		state := edited(t, withFleet(t, 6, 10, 100, c.named), func(s *metadata.State) protocol.Entry {
			active, _ := s.Strategy("poller")
			body := &protocol.SetStrategy{Type: "poller", Spec: mine, Expect: active.Seq}
			return protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: body}
		})
		if c.declared {
			state = edited(t, state, func(s *metadata.State) protocol.Entry {
				body := &protocol.EditNames{Type: "poller"}
				for _, item := range s.Type("poller").Items()[50:60] {
					name := item.NamedShard
					name.Load = protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(10)}}
					body.Put = append(body.Put, name)
				}
				return protocol.Entry{Kind: protocol.KindEditNames, EditNames: body}
			})
		}
		if c.unreported {
			state.Leader.Members[len(state.Leader.Members)-1].Report.Metrics = nil
		}
		c.limit.Most, c.request.Workers = policy.Each(130), "poller"
		if c.limit.Of == "" {
			c.limit.Of = "cost"
		}
		p := policy.Policy{Balance: []policy.Load{{Of: "cost"}}, Limit: []policy.Limit{c.limit}}
		v, err := Run(t.Context(), state, c.request, withPolicy{newTrial(t), t, p})
		require.NoError(t, err, name)
		assert.Equal(t, c.want, outcome(v), "%s: %v", name, v.Findings)
	}
}

func TestPlansCoverWorkersWithoutAFlag(t *testing.T) {
	for name, c := range map[string]struct {
		named       bool
		request     request
		want, after string
	}{
		"a zone":            {false, lose("zone=z2"), "degraded zones", "{4 15 15}"},
		"a drained zone":    {false, drain("zone=z2"), "degraded zones", "{4 15 15}"},
		"a node's namesake": {false, lose("name=n4"), "safe", "{5 12 12}"},
		"the zone of names": {true, lose("zone=z2"), "unsafe zones down", "{4 12 13}"},
		"names that stay":   {true, drain("zone=z2"), "unsafe zones stuck", "{4 12 13}"},
	} {
		v, err := Run(t.Context(), withFleet(t, 6, 10, 100, c.named), c.request, newTrial(t))
		require.NoError(t, err, name)
		assert.Equal(t, c.want, outcome(v), "%s: %v", name, v.Findings)
		assert.Equal(t, c.after, fmt.Sprint(v.Workers[0].After), name)
	}

	state := withWorkers(t, 7, 6, 100) // there is no node n6
	v, err := Run(t.Context(), state, lose("n4,n6"), newTrial(t))
	require.NoError(t, err)
	assert.Equal(t, "{6 7 7}", fmt.Sprint(v.Workers[0].After))
	assert.Regexp(t, "worker n4 of poller .*name=n4", v.Notes)
	_, err = Run(t.Context(), state, lose("n7"), newTrial(t))
	assert.ErrorContains(t, err, `no running node or worker matches "n7"`)
}

func TestShardsThatNeverHadAWorkerAreDown(t *testing.T) {
	unmatched := edited(t, withFleet(t, 6, 10, 100, true), func(*metadata.State) protocol.Entry {
		e := &protocol.EditNames{Type: "poller", Put: []protocol.NamedShard{{Name: "new", Require: "zone=z9"}}}
		return protocol.Entry{Kind: protocol.KindEditNames, EditNames: e}
	})
	for down, state := range map[int]State{1: unmatched, 10: withWorkers(t, 0, 10, 10)} {
		v, err := Run(t.Context(), state, request{FewestNodes: true}, newTrial(t))
		require.NoError(t, err)
		assert.Equal(t, "unsafe down", outcome(v))
		assert.Equal(t, down, v.Types[1].Now.Down.Count)
		assert.Equal(t, down, v.Types[1].Recovered.Down.Count)
		assert.Positive(t, v.Fewest.Nodes, v.Fewest.Reason)
	}
}

func TestAQuarantinedShardWithoutAnOwnerIsDown(t *testing.T) {
	state := edited(t, withWorkers(t, 6, 10, 100), func(s *metadata.State) protocol.Entry {
		r, _ := s.Shard("poller", 0)
		grant := []protocol.ShardEpoch{{Epoch: r.Epoch}}
		changes := []protocol.WorkerChanges{{Type: "poller", Failed: grant, Quarantined: grant}}
		return protocol.Entry{Kind: protocol.KindUpdateWorkers, UpdateWorkers: &protocol.UpdateWorkers{Types: changes}}
	})
	v, err := Run(t.Context(), state, request{}, newTrial(t))
	require.NoError(t, err)
	assert.Equal(t, 1, v.Types[1].Now.Down.Count)
	assert.Equal(t, "unsafe down", outcome(v))
}
