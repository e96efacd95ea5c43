package node

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// By default, a type refuses a failing strategy, also as a shadow. One that is forced in and then leaves a shard
// without an owner is reverted.
func TestFindingsAreEnforced(t *testing.T) { bubble.Test(t, testFindingsAreEnforced) }

func testFindingsAreEnforced(t *testing.T) {
	f := newFleet(t)
	f.rebalancePeriodically()
	c := f.config("a")
	a := f.start(c)
	f.settled()
	a.add(t, accountOn(3), 1)
	a.awaitEnforcement(t)
	swap := func(name string, r httpapi.SwapRequest) (err error) {
		r.Type = "ledger"
		r.Module, err = os.ReadFile(smallModule(t, name))
		require.NoError(t, err)
		return second(a.admin.Swap(t.Context(), r))
	}
	assert.Equal(t, problem.RefusedStrategy, kindOf(swap("unreachable", httpapi.SwapRequest{})))

	require.NoError(t, swap("unreachable", httpapi.SwapRequest{Shadow: true}))
	require.Eventually(t, func() bool { return a.view(t).Shadow.Calls > 0 }, patience, poll)
	a.add(t, accountOn(5), 1) // it fails only to allocate
	require.Eventually(t, func() bool { return a.view(t).Shadow.Failures > 0 }, patience, poll)
	var refusal *problem.Error
	require.ErrorAs(t, second(a.admin.Promote(t.Context(), spec.ChangeBody{Type: "ledger"})), &refusal)
	require.Len(t, refusal.Findings, 2, "of the shadow, and of the rehearsal")
	assert.Contains(t, refusal.Findings[0].Message, "as a shadow")

	require.NoError(t, swap("homeless", httpapi.SwapRequest{Force: true}))
	a.admin.Start(t.Context(), "ledger", accountOn(4)) // it may time out first
	require.Eventually(t, func() bool { return a.view(t).State == spec.StrategyReverted }, 45*time.Second, time.Second)
	assert.Contains(t, a.view(t).LastFailure.Text, "unallocated")
	a.awaitLog(t, "event=strategy_finding")
	a.add(t, accountOn(4), 1)
}

// A cluster that can still roll back takes policies that carry a search, and enforces findings by default.
func TestSearchAndEnforcementNeedNoActivation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.firstVersion = protocol.OldestPeer
		terms, err := os.ReadFile("../host/testdata/search/policy.wasm")
		require.NoError(t, err)
		search, err := os.ReadFile("../host/testdata/search/search.wasm")
		require.NoError(t, err)
		c, path := f.filed("a", host.Link(terms, search))
		workers := config.DefaultType()
		workers.Name, workers.Entity, workers.Strategy, workers.Budget = "job", config.EntityWorker, path, time.Minute
		c.Types = append(c.Types, workers)
		a := f.start(c)
		f.settled()
		bubble.Sleep(10 * time.Second)
		all, err := a.strategies.All(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 2)
		for _, s := range all {
			assert.Equal(t, path, s.Spec.Source)
			assert.True(t, s.Policy.Enforce)
			assert.Empty(t, s.Rejected)
		}

		other := append(host.Link(terms, search), 0, 2, 1, 'x') // an empty custom section changes the digest
		shadow := httpapi.SwapRequest{Type: "ledger", Module: other, Shadow: true}
		require.NoError(t, second(a.admin.Swap(t.Context(), shadow)))
		assert.EqualValues(t, protocol.OldestPeer, a.data.Authority().Active)
	})
}

// The rehearsal refuses a goal that fails. On the cluster, the failure is only shown.
func TestGoalOnACluster(t *testing.T) { bubble.Test(t, testGoalOnACluster) }

func testGoalOnACluster(t *testing.T) {
	f := newFleet(t)
	f.rebalancePeriodically()
	c := f.config("a")
	a := f.start(c)
	f.settled()
	a.awaitEnforcement(t)
	for shard := range sharding.ShardID(4) {
		a.add(t, accountOn(shard), 1)
	}
	module, err := os.ReadFile("testdata/goal.wasm")
	require.NoError(t, err)
	swap := httpapi.SwapRequest{Type: "ledger", Module: module}
	var refusal *problem.Error
	require.ErrorAs(t, second(a.admin.Swap(t.Context(), swap)), &refusal)
	assert.Equal(t, "failed-call", refusal.Findings[0].Rule)

	swap.Force = true
	require.NoError(t, second(a.admin.Swap(t.Context(), swap)))
	bubble.Sleep(time.Minute)
	v := a.view(t)
	assert.Equal(t, spec.StrategyActive, v.State)
	assert.Zero(t, v.Failures)
	require.NotNil(t, v.Goal)
	assert.Contains(t, v.Goal.Error, "shares")
	assert.Contains(t, scrape(t, a.addr.HTTP), `drover_strategy_goal_failing{type="ledger"} 1`)

	b := f.start(f.config("b"))
	f.settled()
	require.Eventually(t, func() bool {
		g := b.view(t).Goal
		return g != nil && g.Uneven
	}, patience, poll)
	assert.Equal(t, map[string]float64{"a": 1, "b": 0}, b.view(t).Goal.Shares)
	page := scrape(t, a.addr.HTTP)
	assert.Contains(t, page, `drover_strategy_goal_age_seconds{type="ledger"}`)
	for _, name := range []string{"failing", "distance_ratio", "violations"} {
		assert.Contains(t, page, "drover_strategy_goal_"+name+`{type="ledger"} 0`+"\n")
	}
}

// awaitEnforcement waits for the default of on_finding to be in the log.
func (m *member) awaitEnforcement(t *testing.T) {
	t.Helper()
	require.Eventually(t, func() bool {
		all, err := m.strategies.All(t.Context())
		return err == nil && all[0].Policy.Enforce
	}, patience, poll)
}
