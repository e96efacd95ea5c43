package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Every node shows the backlog of an entity that never answers. Its owner stays ready and healthy.
func TestABacklogIsVisible(t *testing.T) { bubble.Test(t, testABacklogIsVisible) }

func testABacklogIsVisible(t *testing.T) {
	_, a, b, c := three(t)
	require.NoError(t, a.admin.Pause(t.Context(), true))
	const id = "stuck\x1b\xff"
	tell := func(m *member, e entry) {
		region := sharding.RegionOf(m.Node, "ledger", func(entry) string { return id },
			sharding.Options[entry, receipt]{})
		require.NoError(t, region.Tell(e))
	}
	node := a.add(t, accountOn(sharding.ShardOf(id, numShards)), 1).Node
	owner, other := a, b
	for _, m := range []*member{b, c} {
		if m.cfg.Name == string(node) {
			owner, other = m, a
		}
	}
	tell(owner, entry{Do: "never"})
	for range 833 {
		tell(owner, entry{})
	}
	bubble.Sleep(time.Minute)

	api := other.api(t)
	load, err := client.Call(t.Context(), api, spec.Load, spec.LoadQuery{})
	require.NoError(t, err)
	types, err := client.Get(t.Context(), api, spec.TypeLoad)
	require.NoError(t, err)
	require.Len(t, types.Types, 3)
	assert.Empty(t, types.Silent)
	for i, row := range types.Types {
		want := map[sharding.NodeID]int{node: 833}[row.Node]
		assert.Equal(t, want, row.Backlog)
		assert.EqualValues(t, want, *load.Nodes[i].Depth)
		assert.Equal(t, row.Node, types.Stores[i].Node)
		assert.Zero(t, types.Stores[i].Limit, "the type is in memory, so the node has no store")
	}
	assert.Contains(t, scrape(t, owner.addr.HTTP), fmt.Sprintf("drover_mailbox_messages{type=%q} 833\n", "ledger"))

	outliers, err := client.Get(t.Context(), api, spec.Outliers)
	require.NoError(t, err)
	require.Len(t, outliers.Backlogged, 1)
	e := outliers.Backlogged[0]
	assert.Equal(t, []any{"stuck%1B%FF", node, 833}, []any{e.EscapedID, e.Node, e.Backlog})
	require.Len(t, outliers.Slowest, 1)
	assert.InDelta(t, 60, outliers.Slowest[0].TurnSeconds, 1)

	began := time.Now()
	_, err = client.Call(t.Context(), api, spec.InspectEntity, spec.EntityRequest{Type: "ledger", ID: id})
	busy := errorAs[*client.Error](t, err).Mailbox
	require.NotNil(t, busy, err)
	assert.Equal(t, 833, busy.Backlog)
	assert.Less(t, time.Since(began), time.Second)

	assert.True(t, owner.admin.Ready().Ready)
	members, err := client.Get(t.Context(), api, spec.Members)
	require.NoError(t, err)
	for _, m := range members.Members {
		assert.Empty(t, m.Conditions)
	}
}
