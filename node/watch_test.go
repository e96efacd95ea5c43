//go:build unix

package node

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A tally is event-sourced, so a new one has events and no state row.
type tally struct{ N int }

var (
	tallies     = durable.Type[tally]("tally")
	tallyAdd    = durable.Command[tally, int, int]{Name: "add"}
	tallyGet    = durable.Command[tally, bool, int]{Name: "get"}
	tallyDelete = durable.Command[tally, bool, int]{Name: "delete"}
	tallyAdded  = durable.Event[tally, int]{Name: "added"}
)

// startTallies starts a coordinator and compute nodes with the types tally, counter and ledger.
func startTallies(t *testing.T, shards int, edit func(*Config, *config.Type), names ...string) *fleet {
	f := newFleet(t)
	f.more = []sharding.Kind{durable.New("tally", durable.Options[tally]{},
		durable.Apply(tallyAdded, func(s *tally, n int) { s.N += n }),
		durable.On(tallyAdd, func(s *tally, t *durable.Turn, n int) (int, error) {
			tallyAdded.Emit(t, n)
			return s.N, nil
		}),
		durable.On(tallyDelete, func(_ *tally, t *durable.Turn, _ bool) (int, error) {
			t.Delete()
			return 0, nil
		}),
		durable.Read(tallyGet, func(s *tally, _ *durable.Turn, _ bool) (int, error) {
			if s.N == 0 {
				return 0, &durable.Error{Code: "empty", Text: "nothing was added"}
			}
			return s.N, nil
		}),
	)}
	for i, name := range names {
		c := f.keeping(name)
		ty := c.Types[0]
		ty.Name, ty.Entity, ty.Shards = "tally", "tally", shards
		if edit != nil {
			edit(c, &ty)
		}
		c.Types = append(c.Types, ty, f.config(name).Types[0])
		if i > 0 {
			c.Roles = []string{"compute"}
		}
		f.start(c)
		f.settled()
	}
	return f
}

// addTo adds one under a key, so that it can be retried while the shard moves.
func (m *member) addTo(t *testing.T, typ, id string, key int) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := m.api(t).Ask(t.Context(), typ, id, []byte(`{"add":1}`), strconv.Itoa(key), patience)
		assert.NoError(c, err)
	}, patience, poll/10)
}

// takes moves a shard of tally to m, and waits until it is there.
func (m *member) takes(t *testing.T, shard sharding.ShardID) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		err := m.admin.MoveShard(t.Context(), "tally", shard, m.self.Node) // refused while it is moving
		home := m.data.Record("tally", shard)
		assert.True(c, home.Owner == m.self && home.State == protocol.Homed, "%+v: %v", home, err)
	}, patience, poll)
}

func requireKind(t *testing.T, want problem.Kind, err error) {
	t.Helper()
	var p *client.Error
	require.ErrorAs(t, err, &p)
	require.Equal(t, want, p.Kind(), "%v", err)
}

func TestWatchFollowsItsEntity(t *testing.T) { bubble.Test(t, testWatchFollowsItsEntity) }

func testWatchFollowsItsEntity(t *testing.T) {
	f := startTallies(t, 1, nil, "a", "b")
	a, b := f.nodes["a"], f.nodes["b"]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	_, err := a.api(t).WatchEntity(ctx, "tally", "x", []byte(`{"add":1}`))
	requireKind(t, problem.BadMessage, err)
	_, err = a.api(t).WatchEntity(ctx, "ledger", "x", []byte(`{}`))
	requireKind(t, problem.NotDurable, err)
	_, err = a.api(t).WatchEntity(ctx, "nope", "x", []byte(`{}`))
	requireKind(t, problem.UnknownType, err)

	var watches []*client.Watch
	for _, m := range []*member{a, a, b} {
		w, err := m.api(t).WatchEntity(ctx, "tally", "x", []byte(`{"get":true}`))
		require.NoError(t, err)
		defer w.Close()
		first, err := w.Next()
		require.NoError(t, err)
		require.Equal(t, &spec.Refusal{Code: "empty", Text: "nothing was added"}, first.Refused)
		watches = append(watches, w)
	}
	assert.Contains(t, scrape(t, a.addr.HTTP), "\ndrover_watches 2\n")

	total := 0
	change := func(after string) {
		t.Helper()
		for range 3 {
			total++
			a.addTo(t, "tally", "x", total)
			for _, w := range watches {
				got, err := w.Next()
				require.NoError(t, err, after)
				require.Equal(t, strconv.Itoa(total), string(got.Reply), after)
			}
		}
	}
	change("the start")
	for _, m := range []*member{b, a, b} {
		m.takes(t, 0)
		change("a move")
	}
	b.faults.Break(transport.Where{Class: transport.Call})
	change("a lost connection")

	require.NoError(t, f.stop(b))
	_, err = watches[2].Next()
	requireKind(t, problem.Unavailable, err)
	watches = watches[:2]

	// Without a standby the shard waits for b. The other streams stay open.
	page, err := client.Call(ctx, a.api(t), spec.ListEntities, spec.ListRequest{
		Type: "tally", Limit: 1, Partial: true,
	})
	require.NoError(t, err)
	assert.Equal(t, spec.EntityListView{IDs: []string{}, Skipped: []sharding.ShardID{0}}, page)
	f.start(b.cfg)
	change("the owner's restart")
}

// listAll pages through a list, and calls between after each page.
func (m *member) listAll(t *testing.T, typ, prefix string, limit int, between func()) (ids []string) {
	t.Helper()
	for after := ""; ; between() {
		var page spec.EntityListView
		require.EventuallyWithT(t, func(c *assert.CollectT) { // a move may take long on a busy machine
			var err error
			page, err = client.Call(t.Context(), m.api(t), spec.ListEntities, spec.ListRequest{
				Type: sharding.TypeName(typ), Prefix: prefix, After: after, Limit: limit,
			})
			assert.NoError(c, err)
		}, patience, poll/10)
		require.LessOrEqual(t, len(page.IDs)+len(page.EscapedIDs), limit)
		if ids, after = slices.Concat(ids, page.IDs, page.EscapedIDs), page.Next; after == "" {
			return ids
		}
	}
}

func TestListThroughMoves(t *testing.T) { bubble.Test(t, testListThroughMoves) }

func testListThroughMoves(t *testing.T) {
	const shards = 3
	f := startTallies(t, shards, nil, "a", "b")
	a, b := f.nodes["a"], f.nodes["b"]
	var want []string
	for i := range 14 {
		want = append(want, fmt.Sprint("t", i*i))
		a.addTo(t, "tally", want[i], 1)
	}
	_, err := tallyDelete.Ask(t.Context(), a.Node, tallies.Ref(want[0]), true)
	require.NoError(t, err)
	want = want[1:]
	slices.Sort(want)
	slices.SortStableFunc(want, func(x, y string) int {
		return int(sharding.ShardOf(x, shards)) - int(sharding.ShardOf(y, shards))
	})

	pages := 0
	assert.Equal(t, want, b.listAll(t, "tally", "", 4, func() {
		pages++
		for shard := range sharding.ShardID(shards) { // without waiting; a shard that is still moving is refused
			_ = a.admin.MoveShard(t.Context(), "tally", shard, f.all()[(pages+int(shard))%2].self.Node)
		}
	}))

	for shard := range sharding.ShardID(shards) {
		a.takes(t, shard)
		b.takes(t, shard)
	}
	assert.ElementsMatch(t, []string{"t1", "t16", "t100", "t121", "t144", "t169"},
		a.listAll(t, "tally", "t1", 100, func() {}))
	_, inMemory := b.data.Size("tally")
	assert.Zero(t, inMemory, "listing wakes no entity")

	a.addTo(t, "counter", "a/\xff", 1)
	assert.Equal(t, []string{"a%2F%FF"}, b.listAll(t, "counter", "", 1, func() {}))
	_, err = client.Call(t.Context(), a.api(t), spec.ListEntities, spec.ListRequest{Type: "ledger", Limit: 1})
	requireKind(t, problem.NotDurable, err)
}

func TestListAllocatesNoShard(t *testing.T) {
	for _, where := range []config.Persistence{config.PersistMemory, config.PersistEmbedded, config.PersistPostgres} {
		runOn(t, string(where), func(t *testing.T) {
			var database string
			if where == config.PersistPostgres {
				database = pgtest.Start(t).URL
			}
			a := startTallies(t, 100_000, func(c *Config, ty *config.Type) {
				ty.Persistence, c.Postgres.URL = where, config.Secret(database)
			}, "a").nodes["a"]
			want := []string{"ada", "bob", "eve"}
			for _, id := range want {
				a.addTo(t, "tally", id, 1)
			}
			assert.ElementsMatch(t, want, a.listAll(t, "tally", "", 2, func() {}))
			assert.Len(t, a.data.Map("tally").Shards, len(want))
		})
	}
}
