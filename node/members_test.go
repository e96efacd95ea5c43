package node

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// What a program sees of its cluster: who is there, where the shards are, and for whom they wait. Before the node runs
// and after it has ended each call says so.
func TestProgramsSeeTheirCluster(t *testing.T) { bubble.Test(t, testProgramsSeeTheirCluster) }

func testProgramsSeeTheirCluster(t *testing.T) {
	f := newFleet(t)
	ca, cb := f.config("a"), f.config("b")
	hits := config.DefaultType()
	hits.Name, hits.Entity, hits.Shards, hits.Role = "hits", builtin.Counter, 4, "disk"
	hits.Strategy, hits.Budget, hits.Persistence = ca.Types[0].Strategy, time.Minute, config.PersistEmbedded
	ca.Types, cb.Types = append(ca.Types, hits), append(cb.Types, hits)
	cb.Roles, cb.Zone, cb.Tags = []string{"disk"}, "z2", map[string]string{"rack": "r7"}

	unborn, err := New(ca, Options{}, f.kind())
	require.NoError(t, err)
	seesNothing(t, unborn, "the node does not run yet")

	a := f.start(ca)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	changes := a.MembersChanged(ctx)
	first := <-changes
	require.Len(t, first, 1)
	assert.Equal(t, a.self, first[0].Member)
	_, err = a.Shards("nope")
	require.Error(t, err)

	b := f.start(cb)
	of := func(status string) Member {
		return Member{Member: b.self, Address: b.addr.Transport, Status: status, Zone: "z2", Roles: []string{"disk"},
			Tags: map[string]string{"rack": "r7"}}
	}
	until(t, changes, of("up"))
	f.settled()
	_, err = a.Shards("nope")
	require.ErrorIs(t, err, sharding.ErrNoType)

	_, err = builtin.CounterAdd.Ask(ctx, a.Node, durable.Type[builtin.CounterState]("hits").Ref("x"), 1)
	require.NoError(t, err)
	m, err := a.Shards("hits")
	require.NoError(t, err)
	assert.EqualValues(t, 4, m.NumShards)
	require.NotEmpty(t, m.Shards)
	home := m.Shards[0]
	assert.Equal(t, sharding.ShardHome{Shard: home.Shard, Owner: b.self, Epoch: home.Epoch, State: "homed"}, home)
	assert.Positive(t, home.Epoch)
	listsLikeHTTP(ctx, t, a.Node, home)

	require.NoError(t, f.stop(b))
	until(t, changes, of("left"))
	require.Eventually(t, func() bool {
		m, err := a.Shards("hits")
		require.NoError(t, err)
		return len(m.Shards) > 0 && m.Shards[0].State == "waiting"
	}, patience, poll)
	m, err = a.Shards("hits")
	require.NoError(t, err)
	assert.Equal(t, sharding.NodeID("b"), m.Shards[0].WaitsFor)
	assert.Zero(t, m.Shards[0].Owner)
	list, err := a.ListShards(ctx, "hits")
	require.NoError(t, err)
	assert.Equal(t, sharding.ShardStatus{ShardHome: m.Shards[0], Stale: true, Ref: list[0].Ref}, list[0])

	require.NoError(t, f.stop(a))
	for range changes {
	}
	require.NoError(t, ctx.Err(), "the end of the node has closed the channel")
	seesNothing(t, a.Node, "the node has stopped")
	assert.Equal(t, "the node has stopped", a.Waiting())
}

// listsLikeHTTP checks ListShards for the type hits, whose only entity is x, in a shard on another node.
func listsLikeHTTP(ctx context.Context, t *testing.T, n *Node, home sharding.ShardHome) {
	t.Helper()
	list, err := n.ListShards(ctx, "hits")
	require.NoError(t, err)
	require.Len(t, list, 1)
	ref := list[0].Ref
	assert.Equal(t, sharding.ShardStatus{ShardHome: home, Entities: 1, Resident: true, Ref: ref}, list[0])

	var inside, outside string
	for i := 0; inside == "" || outside == ""; i++ {
		id := strconv.Itoa(i)
		if sharding.ShardOfEntity(id, "", 4) == home.Shard {
			inside = id
		} else {
			outside = id
		}
	}
	require.ErrorIs(t, ref.StartEntity(ctx, outside), sharding.ErrShard)
	require.NoError(t, ref.StartEntity(ctx, inside))
	list, err = n.ListShards(ctx, "hits")
	require.NoError(t, err)
	assert.Equal(t, 2, list[0].Entities)
	view, err := listShards(ctx, n, "hits")
	require.NoError(t, err)
	assert.Equal(t, *view.Shards[0].Entities, list[0].Entities)
	assert.Equal(t, view.Shards[0].Resident, list[0].Resident)

	_, err = n.ListShards(ctx, "nope")
	require.ErrorIs(t, err, sharding.ErrNoType)
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	_, err = n.ListShards(cancelled, "hits")
	require.ErrorIs(t, err, context.Canceled)
}

// until waits for a list that has a member just so.
func until(t *testing.T, changes <-chan []Member, want Member) {
	t.Helper()
	for members := range changes {
		for _, m := range members {
			if sameMember(m, want) {
				return
			}
		}
	}
	t.Fatalf("there never was %+v", want)
}

// seesNothing checks what each call says of a node that does not run.
func seesNothing(t *testing.T, n *Node, why string) {
	t.Helper()
	ref := sharding.RegionOf[entry, receipt](n, "ledger", nil, sharding.Options[entry, receipt]{}).Entity("x")
	for name, call := range map[string]func() error{
		"Members": func() error { _, err := n.Members(); return err },
		"Shards":  func() error { _, err := n.Shards("ledger"); return err },
		"Ask":     func() error { _, err := ref.Ask(t.Context(), entry{}); return err },
		"Tell":    func() error { return ref.Tell(entry{}) },
		"Start":   func() error { return ref.Start(t.Context()) },
		"ListShards": func() error {
			_, err := n.ListShards(t.Context(), "ledger")
			return err
		},
		"ShardRefOf": func() error {
			_, err := sharding.ShardRefOf(n, "ledger", 1)
			return err
		},
	} {
		err := call()
		require.ErrorIs(t, err, sharding.ErrUnavailable, name)
		require.ErrorContains(t, err, why, name)
	}
	_, open := <-n.MembersChanged(t.Context())
	assert.False(t, open)
	_, told := <-n.ShardMapChanged(t.Context(), "ledger")
	assert.False(t, told)
}
