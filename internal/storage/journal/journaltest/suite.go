// Package journaltest has what every store of internal/storage/journal must do, as tests.
package journaltest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// patience is how long a test waits for what has to happen.
const patience = 30 * time.Second

// Opener opens the same store again and again. What a process kept in memory alone is gone each time.
type Opener func() journal.Store

// Run holds a store against all that stores promise. fresh gives an empty one, which the test closes. lasts says that
// it outlives its process.
func Run(t *testing.T, lasts bool, fresh func(t testing.TB) Opener) {
	once := func(t testing.TB) journal.Store {
		s := fresh(t)()
		assert.NoError(t, s.Refuses())
		t.Cleanup(func() {
			assert.NoError(t, s.Close())
			assert.ErrorIs(t, s.Refuses(), journal.ErrUnavailable)
		})
		return s
	}
	t.Run("rows", func(t *testing.T) { rows(t, once(t)) })
	t.Run("fence", func(t *testing.T) { fence(t, once(t)) })
	t.Run("entities", func(t *testing.T) { entities(t, once(t)) })
	t.Run("list", func(t *testing.T) { list(t, once(t)) })
	t.Run("select", func(t *testing.T) { selects(t, once(t)) })
	t.Run("scan", func(t *testing.T) { scan(t, once(t)) })
	t.Run("limits", func(t *testing.T) { limits(t, once(t)) })
	t.Run("many at a time", func(t *testing.T) { many(t, once(t)) })
	t.Run("anything", func(t *testing.T) { anything(t, lasts, fresh) })
}

// Owner is who has a log open, and what it has heard.
type Owner struct {
	journal.Log
	mu    sync.Mutex
	heard []journal.Position
	end   error
	ended chan struct{}
}

// Own opens a log.
func Own(t testing.TB, s journal.Store, p journal.Place, e sharding.Epoch) *Owner {
	o := &Owner{ended: make(chan struct{})}
	l, err := s.Open(context.Background(), p, e, o.hear)
	require.NoError(t, err)
	o.Log = l
	return o
}

func (o *Owner) hear(at journal.Position, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.end = err
		close(o.ended) // twice is a panic, and a fault of the store
		return
	}
	o.heard = append(o.heard, at)
}

// Ended waits for the log's end and gives the reason.
func (o *Owner) Ended(t testing.TB) error {
	select {
	case <-o.ended:
		return o.end
	case <-time.After(patience):
		t.Fatal("nobody says that the log has ended")
		return nil
	}
}

// Settle waits until everything is durable.
func (o *Owner) Settle(t testing.TB, up journal.Position) {
	require.Eventually(t, func() bool { return o.Durable() >= up }, patience, time.Millisecond/10)
}

func row(entity, key, value string) journal.Row {
	return journal.Row{Entity: entity, Key: []byte(key), Value: []byte(value)}
}

func gone(entity, key string) journal.Row { return journal.Row{Entity: entity, Key: []byte(key)} }

func text(rows []journal.Row) string {
	var b strings.Builder
	for _, r := range rows {
		fmt.Fprintf(&b, "%s=%s ", r.Key, r.Value)
	}
	return strings.TrimSpace(b.String())
}

func read(t testing.TB, l journal.Log, after journal.Position, entity, from string, most int) string {
	got, err := l.Rows(t.Context(), after, entity, []byte(from), most)
	require.NoError(t, err)
	for _, r := range got {
		assert.Equal(t, entity, r.Entity)
	}
	return text(got)
}

var carts = journal.Place{Type: "cart", Shard: 7}

// Records have contiguous positions; rows are read back in order, and a read sees what was appended before it.
func rows(t *testing.T, s journal.Store) {
	l := Own(t, s, carts, 1)
	at, err := l.Append(
		[]journal.Row{row("ada", "b", "1"), row("ada", "a", "2"), row("adam", "a", "3"), row("", "x", "4")},
	)
	require.NoError(t, err)
	assert.Equal(t, journal.Position(1), at)
	assert.Equal(t, "a=2 b=1", read(t, l, at, "ada", "", 0))
	assert.Equal(t, "a=3", read(t, l, at, "adam", "", 0))
	assert.Equal(t, "x=4", read(t, l, at, "", "", 0))
	assert.Empty(t, read(t, l, at, "ad", "", 0))

	at, err = l.Append(
		[]journal.Row{
			gone("ada", "a"),
			row("ada", "b", ""),
			row("ada", "c", "5"),
			row("ada", "d", "6"),
			gone("eve", "a"),
		},
	)
	require.NoError(t, err)
	assert.Equal(t, journal.Position(2), at)
	assert.Equal(t, "b= c=5 d=6", read(t, l, at, "ada", "", 0), "an empty value is one")
	assert.Equal(t, "c=5", read(t, l, at, "ada", "bb", 1))
	l.Settle(t, 2)

	at, err = l.Append([]journal.Row{row("ada", "\xff1", "7"), row("ada", "\xff2", "8"), row("ada", "\xfe", "9")})
	require.NoError(t, err)
	assert.Equal(t, "b= c=5 d=6 \xfe=9", read(t, l, at, "ada", "", 0), "what lies aside is asked for")
	assert.Equal(t, "\xff1=7 \xff2=8", read(t, l, at, "ada", "\xff", 0))
	assert.Equal(t, "\xff2=8", read(t, l, at, "ada", "\xff2", 1))
	assert.Equal(t, "a=3", read(t, l, at, "adam", "", 0))

	other := Own(t, s, journal.Place{Type: "cart", Shard: 8}, 1)
	assert.Empty(t, read(t, other, 0, "ada", "", 0))
	third := Own(t, s, journal.Place{Type: "car", Shard: 7}, 1)
	assert.Empty(t, read(t, third, 0, "ada", "", 0))

	l.Close()
	require.NoError(t, s.Drop(t.Context(), carts))
	l = Own(t, s, carts, 1)
	assert.Empty(t, read(t, l, 0, "ada", "", 0))
	assert.Empty(t, read(t, l, 0, "", "", 0))
}

// A new owner ends the former one's log, at once and for ever, and sees all that it has written.
func fence(t *testing.T, s journal.Store) {
	first := Own(t, s, carts, 5)
	at, err := first.Append([]journal.Row{row("ada", "a", "1")})
	require.NoError(t, err)
	first.Settle(t, at)
	second := Own(t, s, carts, 6)
	require.ErrorIs(t, first.Ended(t), journal.ErrFenced)
	_, err = first.Append([]journal.Row{row("ada", "a", "2")})
	require.ErrorIs(t, err, journal.ErrFenced)
	_, err = first.Rows(t.Context(), 0, "ada", nil, 0)
	require.ErrorIs(t, err, journal.ErrFenced)
	assert.Equal(t, "a=1", read(t, second, 0, "ada", "", 0))

	_, err = s.Open(t.Context(), carts, 5, func(journal.Position, error) {})
	require.ErrorIs(t, err, journal.ErrFenced)
	next, err := second.Append([]journal.Row{row("ada", "a", "3")})
	require.NoError(t, err, "who comes too late ends nobody's log")
	second.Settle(t, next)
	assert.Equal(t, at+1, next)

	again := Own(t, s, carts, 6)
	require.ErrorIs(t, second.Ended(t), journal.ErrFenced)
	assert.Equal(t, "a=3", read(t, again, 0, "ada", "", 0))
	first.Close()
	_, err = again.Append([]journal.Row{row("ada", "a", "4")})
	require.NoError(t, err, "the end of a former owner ends nobody's log")
}

// Ids may be any bytes. All of them are listed once, however few are asked for at a time.
func entities(t *testing.T, s journal.Store) {
	l := Own(t, s, carts, 1)
	ids := []string{
		"a",
		"b",
		"aa",
		"\x00",
		"\xff",
		"\xff\xff",
		"a\x00b",
		strings.Repeat("x", 1024),
		strings.Repeat("y", 200),
		"größe",
	}
	var all []journal.Row
	for _, id := range ids {
		all = append(all, row(id, "k", id), row(id, "l", id))
	}
	all = append(all, row("", "index", "1"))
	at, err := l.Append(all)
	require.NoError(t, err)
	for _, id := range ids {
		assert.Equal(t, "k="+id+" l="+id, read(t, l, at, id, "", 0))
	}
	for _, most := range []int{1, 3, 100} {
		var got []string
		for after := ""; ; after = got[len(got)-1] {
			some, err := l.Entities(t.Context(), after, most)
			require.NoError(t, err)
			assert.LessOrEqual(t, len(some), most)
			if len(some) == 0 {
				break
			}
			got = append(got, some...)
		}
		assert.ElementsMatch(t, ids, got)
	}
}

// What passes a limit is refused whole, and the log goes on.
func limits(t *testing.T, s journal.Store) {
	l := Own(t, s, carts, 1)
	_, err := l.Append([]journal.Row{row("a", "k", "1"), row("b", "k", strings.Repeat("x", journal.MaxRecord))})
	require.ErrorIs(t, err, journal.ErrTooLarge)
	_, err = l.Append([]journal.Row{row("a", strings.Repeat("k", journal.MaxKey+1), "1")})
	require.ErrorIs(t, err, journal.ErrTooLarge)
	large := strings.Repeat("x", journal.MaxRecord-2)
	at, err := l.Append([]journal.Row{row("a", "k", large)})
	require.NoError(t, err)
	assert.Equal(t, journal.Position(1), at, "nothing was written before")
	got, err := l.Rows(t.Context(), at, "a", nil, 0)
	require.NoError(t, err)
	require.Len(t, got, 1)
	assert.Equal(t, len(large), len(got[0].Value))
	l.Settle(t, at)
}

// Many append to many shards at once. Each is told of durable positions in order, and of the last one.
func many(t *testing.T, s journal.Store) {
	const shards, appends = 8, 200
	var all sync.WaitGroup
	for shard := range sharding.ShardID(shards) {
		l := Own(t, s, journal.Place{Type: "cart", Shard: shard}, 1)
		for i := range 4 {
			all.Go(func() {
				for n := range appends {
					_, err := l.Append([]journal.Row{row(fmt.Sprint(i), "n", fmt.Sprint(n))})
					assert.NoError(t, err)
				}
			})
		}
		all.Go(func() {
			assert.Eventually(t, func() bool { return l.Durable() == 4*appends }, patience, time.Millisecond)
			for i := range 4 {
				assert.Equal(t, fmt.Sprint("n=", appends-1), read(t, l, 0, fmt.Sprint(i), "", 0))
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			assert.True(t, slices.IsSorted(l.heard))
		})
	}
	all.Wait()
}

// anything compares a store with a map, through any row of appends, reads, changes of owner and restarts.
func anything(t *testing.T, lasts bool, fresh func(t testing.TB) Opener) {
	type key struct {
		shard       sharding.ShardID
		entity, key string
	}
	open, runs := fresh(t), 0
	rapid.Check(t, func(r *rapid.T) {
		runs++
		kind := sharding.TypeName(fmt.Sprint("t", runs))
		s := open()
		defer func() { require.NoError(r, s.Close()) }()
		model := map[key]string{}
		logs := map[sharding.ShardID]*Owner{}
		epoch := sharding.Epoch(1)
		last := map[sharding.ShardID]journal.Position{}
		names := rapid.SampledFrom([]string{"", "a", "b", "ab"})
		for range rapid.IntRange(1, 20).Draw(r, "steps") {
			shard := sharding.ShardID(rapid.IntRange(0, 2).Draw(r, "shard"))
			what := rapid.IntRange(0, 9).Draw(r, "what")
			if what == 0 && lasts {
				require.NoError(r, s.Close())
				s = open()
				clear(logs)
			}
			if what == 1 || logs[shard] == nil {
				if logs[shard] != nil {
					logs[shard].Settle(t, last[shard]) // the new owner need not find what nobody was told of
				}
				epoch += sharding.Epoch(rapid.IntRange(0, 2).Draw(r, "newer"))
				logs[shard] = Own(t, s, journal.Place{Type: kind, Shard: shard}, epoch)
			}
			l := logs[shard]
			if what < 6 {
				var change []journal.Row
				for range rapid.IntRange(1, 4).Draw(r, "rows") {
					k := key{shard, names.Draw(r, "entity"), names.Draw(r, "key")}
					if rapid.Bool().Draw(r, "delete") {
						change = append(change, gone(k.entity, k.key))
						delete(model, k)
						continue
					}
					model[k] = fmt.Sprint(rapid.Byte().Draw(r, "value"))
					change = append(change, row(k.entity, k.key, model[k]))
				}
				at, err := l.Append(change)
				require.NoError(r, err)
				require.Equal(r, last[shard]+1, at)
				last[shard] = at
				continue
			}
			entity := names.Draw(r, "read")
			got, err := l.Rows(context.Background(), last[shard], entity, nil, 0)
			require.NoError(r, err)
			var want []journal.Row
			for k, v := range model {
				if k.shard == shard && k.entity == entity {
					want = append(want, row(entity, k.key, v))
				}
			}
			slices.SortFunc(want, func(a, b journal.Row) int {
				return cmp.Or(cmp.Compare(a.Entity, b.Entity), bytes.Compare(a.Key, b.Key))
			})
			require.Equal(r, text(want), text(got))
		}
	})
}
