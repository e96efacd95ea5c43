package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/worker"
)

func (f *fleet) withNamedPoller(name string) *Config {
	c := f.withPoller(name)
	ty := &c.Types[len(c.Types)-1]
	ty.Worker.Named, ty.Shards = true, 1000
	return c
}

func refusalOf[Request, Reply any](t *testing.T, m *member, op spec.Op[Request, Reply], r Request) *client.Error {
	t.Helper()
	_, err := client.Call(t.Context(), m.api(t), op, r)
	refusal, is := errors.AsType[*client.Error](err)
	require.True(t, is, "%v", err)
	return refusal
}

// An operator edits, lists and places named shards through a node that does not lead, and never sees a number.
func TestOperatingNames(t *testing.T) { bubble.Test(t, testOperatingNames) }

func testOperatingNames(t *testing.T) {
	f := newFleetWithBuiltins(t)
	c := f.withNamedPoller("a")
	c.Sharding.MoveCooldown = longCooldown // or the strategy would undo the move below, which upsets the balance
	a := f.start(c)
	c = f.withNamedPoller("b")
	c.Roles, c.Sharding.MoveCooldown = []string{"compute"}, longCooldown
	b := f.start(c)
	f.settled()
	for _, name := range []string{"w1", "w2"} {
		f.startPoller(name, "zone-"+name, func(c *worker.Config) {
			c.Prepare = true
			c.Handle = func(ctx context.Context, s *worker.Shard) error {
				if s.Name() == "broken" {
					return errors.New("no camera")
				}
				if err := s.Take(ctx); err != nil {
					return err
				}
				s.Ready()
				<-ctx.Done()
				return nil
			}
		})
	}
	const odd = "a/../b?c=<é>"
	list := func(q spec.NamesQuery) spec.NamesView {
		q.Type, q.Limit = "poller", max(q.Limit, 2)
		return operate(t, b, spec.Names, q)
	}
	await := func(name, state string) (row spec.NameView) {
		t.Helper()
		require.Eventually(t, func() bool {
			row = list(spec.NamesQuery{Name: &name, Data: true}).Shards[0]
			return row.State == state
		}, patience, 10*poll, "%s is not %s", name, state)
		return row
	}
	edit := func(r spec.EditRequest) spec.EditView {
		r.Type = "poller"
		return operate(t, b, spec.EditNames, r)
	}

	assert.Equal(t, 4, edit(spec.EditRequest{Pause: []string{"idle"}, Put: []spec.NamePut{
		{Name: "lost", Require: spec.Some("zone=nowhere")}, {Name: odd, Data: []byte(`{"z":1, "a":"secret"}`)},
		{Name: "idle"}, {Name: "7"},
	}}).Created)
	row := await(odd, spec.NameRunning)
	assert.Equal(t, `{"a":"secret","z":1}`, string(row.Data))
	await("7", spec.NameRunning)
	await("idle", spec.NamePaused)
	assert.Contains(t, await("lost", spec.NameWaiting).Blocked, "zone=nowhere")

	page := list(spec.NamesQuery{})
	assert.Equal(t, []any{"7", odd, 4, 1000}, []any{page.Shards[0].Name, page.Next, page.Total, page.MaxNames})
	assert.Empty(t, page.Shards[1].Data)
	page = list(spec.NamesQuery{After: page.Next})
	assert.Equal(t, []any{"idle", "lost", ""}, []any{page.Shards[0].Name, page.Shards[1].Name, page.Next})
	for _, q := range []spec.NamesQuery{{Prefix: "i"}, {Prefix: "idle"}, {State: spec.NamePaused}} {
		require.Len(t, list(q).Shards, 1, "%+v", q)
	}
	assert.Empty(t, list(spec.NamesQuery{Prefix: "i", After: "z"}).Shards)
	assert.Empty(t, list(spec.NamesQuery{Owner: "w3"}).Shards)

	shards := operate(t, b, spec.Shards, spec.TypeQuery{Type: "poller"})
	assert.Equal(t, []int{4, 1, 2}, []int{int(shards.NumShards), shards.Paused, len(shards.Shards)})
	workers := operate(t, b, spec.Workers, spec.WorkersQuery{}).Types[0]
	assert.Equal(t, []int{3, 1, 1}, []int{workers.Shards, workers.Unowned, workers.Paused})
	assert.Contains(t, scrape(t, a.addr.HTTP), `drover_shards_unallocated{type="poller"} 1`+"\n")

	place := spec.PlaceNameRequest{Type: "poller", Name: odd, Node: "w1"}
	if row.Owner == "w1" {
		place.Node = "w2"
	}
	assert.Nil(t, operate(t, b, spec.MoveName, place))
	require.Eventually(t, func() bool { return await(odd, spec.NameRunning).Owner == place.Node }, patience, poll)
	operate(t, b, spec.PinName, place)
	why := operate(t, b, spec.MoveName, place)
	assert.Equal(t, []any{odd, spec.NameRunning, place.Node}, []any{why.Name, why.Status, why.Pinned})

	typo := spec.EditRequest{Type: "poller", Put: []spec.NamePut{{Name: "new"}}, Pause: []string{"typo"}}
	assert.Equal(t, problem.UnknownShard, refusalOf(t, b, spec.EditNames, typo).Kind())
	assert.Empty(t, list(spec.NamesQuery{Name: new("new")}).Shards, "an edit is atomic")
	for _, refusal := range []*client.Error{
		refusalOf(t, b, spec.Explain, spec.ShardRequest{Type: "poller"}),
		refusalOf(t, b, spec.PinShard, spec.PlaceRequest{Type: "poller", Node: "w1"}),
		refusalOf(t, b, spec.Reshard, spec.ReshardRequest{Type: "poller", Shards: 5}),
		refusalOf(t, b, spec.ReshardStatus, spec.ReshardTarget{Type: "poller"}),
	} {
		assert.Equal(t, problem.Conflict, refusal.Kind(), refusal)
	}

	assert.Equal(t, spec.EditView{Created: 1, Changed: 1, Deleted: 2, Missing: []string{"typo"}}, edit(spec.EditRequest{
		Put: []spec.NamePut{{Name: "broken"}, {Name: "idle"}}, Delete: []string{"7", "lost", "typo"},
		Pause: []string{odd},
	}))
	await(odd, spec.NamePaused)
	require.Eventually(t, func() bool {
		return list(spec.NamesQuery{Prefix: "broken"}).Shards[0].Failure == "no camera"
	}, patience, poll)
	found := list(spec.NamesQuery{Search: "ROKE"}).Shards
	require.Len(t, found, 1)
	assert.Equal(t, "broken", found[0].Name)
	edit(spec.EditRequest{Delete: []string{"broken"}})

	bubble.Sleep(2 * time.Minute)
	assert.Contains(t, scrape(t, a.addr.HTTP), `drover_shards_unallocated{type="poller"} 0`+"\n")
	counts, texts := map[events.Kind]int{}, ""
	history, err := a.admin.Events(t.Context(), events.ID{})
	require.NoError(t, err)
	for _, e := range history.Events {
		if e.Type == "poller" {
			text, err := json.Marshal(e)
			require.NoError(t, err)
			counts[e.Kind], texts = counts[e.Kind]+e.Count, texts+fmt.Sprintln(string(text))
		}
	}
	assert.Equal(t, 9, counts[events.NamesEdited], texts)
	assert.Equal(t, 1, counts[events.ShardsMoving], "neither a pause nor a deletion is a move: %s", texts)
	assert.False(t, strings.Contains(texts, "secret") || strings.Contains(texts, `"shard":`), texts)
}

// A leader that has lost its majority may have a successor, so it lists nothing, even before it steps down.
func TestNamesWithADeposedLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		leader := f.start(f.withNamedPoller("a"))
		f.settled()
		f.start(f.withNamedPoller("b"))
		f.start(f.withNamedPoller("c"))
		f.settled()
		awaitVoters(f, leader, 3)
		q := spec.NamesQuery{Type: "poller", Limit: 1}
		operate(t, leader, spec.Names, q)

		leader.faults.Partition(transport.Where{})
		defer leader.faults.Heal()
		assert.Equal(t, problem.Unavailable, refusalOf(t, leader, spec.Names, q).Kind())
	})
}
