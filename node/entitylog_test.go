//go:build unix

package node

import (
	"context"
	"net/url"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A log is followed through moves, paged in both directions, trimmed, and deleted without reusing a position.
func TestLogThroughMoves(t *testing.T) { bubble.Test(t, testLogThroughMoves) }

func testLogThroughMoves(t *testing.T) {
	type room struct{}
	on := func(name string, do func(*durable.Turn, uint64)) durable.Part[room] {
		return durable.On(durable.Command[room, uint64, uint64]{Name: name},
			func(_ *room, t *durable.Turn, n uint64) (uint64, error) { do(t, n); return t.NextPosition(), nil })
	}
	f := newFleet(t)
	f.more = []sharding.Kind{durable.New("tally", durable.Options[room]{},
		on("add", func(t *durable.Turn, _ uint64) { t.Append(t.NextPosition()) }),
		on("trim", (*durable.Turn).Trim),
		on("delete", func(t *durable.Turn, _ uint64) { t.Delete() }),
	)}
	for _, name := range []string{"a", "b"} {
		c := f.keeping(name)
		c.Types = []config.Type{c.Types[0]}
		c.Types[0].Name, c.Types[0].Entity, c.Types[0].Shards = "tally", "tally", 1
		f.start(c)
		f.settled()
	}
	a, b := f.nodes["a"], f.nodes["b"]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	stream, err := a.api(t).FollowLog(ctx, "tally", "x", "0")
	require.NoError(t, err)
	defer stream.Close()
	for i := 1; i <= 6; i++ {
		if i%3 == 0 {
			[]*member{a, b}[i%2].takes(t, 0)
		}
		a.addTo(t, "tally", "x", i)
		e, err := stream.Next()
		require.NoError(t, err)
		require.EqualValues(t, i, e.Position)
		require.Equal(t, strconv.Itoa(i), string(e.Value))
	}
	read := func(query string) (values string) {
		q, _ := url.ParseQuery(query)
		page, err := b.api(t).ReadLog(ctx, "tally", "x", q)
		require.NoError(t, err)
		for _, e := range page.Entries {
			values += string(e.Value)
		}
		return values
	}
	for query, want := range map[string]string{
		"": "123456", "after=1&limit=2": "23", "before=end&limit=2": "56", "before=3": "12", "key=5": "56",
	} {
		require.Equal(t, want, read(query), query)
	}
	_, err = a.api(t).FollowLog(ctx, "tally", "x", "7")
	requireKind(t, problem.Conflict, err)
	_, err = a.api(t).Ask(ctx, "tally", "x", []byte(`{"trim":4}`), "trim", patience)
	require.NoError(t, err)
	require.Equal(t, "56", read("after=0"))
	_, err = a.api(t).Ask(ctx, "tally", "x", []byte(`{"delete":0}`), "delete", patience)
	require.NoError(t, err)
	a.addTo(t, "tally", "x", 7)
	require.Equal(t, "7", read(""))
}
