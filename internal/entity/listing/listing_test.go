package listing

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// fake is a cluster of three nodes in which every shard is allocated.
type fake struct {
	Plane
	shards  uint32
	stored  []entity.Stored // sorted
	waiting map[sharding.ShardID]bool
	locates int

	mu    sync.Mutex
	chaos *rand.Rand // moves shards and fails calls; nil: never
}

func (f *fake) oneIn(n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.chaos != nil && f.chaos.IntN(n) == 0
}

func (f *fake) locate(_ context.Context, w window) (locations, error) {
	f.locates++
	out := locations{NumShards: f.shards, End: min(w.First+sharding.ShardID(w.Size), sharding.ShardID(f.shards))}
	for shard := w.First; shard < out.End; shard++ {
		if f.waiting[shard] {
			out.Failed = append(out.Failed, failure{shard, "it waits"})
		} else {
			out.add(source{Node: sharding.Member{Node: sharding.NodeID('a' + rune(shard%3))}}, shard)
		}
	}
	return out, nil
}

func (f *fake) read(ctx context.Context, _ sharding.Member, r request) (part, error) {
	if f.oneIn(8) {
		return part{}, errors.New("the connection was lost")
	}
	return read(ctx, f, r)
}

func (f *fake) List(_ context.Context, q journal.Listing, _ bool) (out []entity.Stored, err error) {
	if f.oneIn(8) {
		return nil, entity.ErrNotHere
	}
	for _, e := range f.stored {
		if e.Shard == q.First && e.ID >= q.From(e.Shard) && len(out) < q.Limit {
			out = append(out, e)
		}
	}
	return out, nil
}

// fill gives a shard n entities, and returns those that are not deleted.
func (f *fake) fill(shard sharding.ShardID, n int, deleted func() bool) (ids []string) {
	for i := range n {
		e := entity.Stored{Shard: shard, ID: fmt.Sprintf("%d-%04d\xff", shard, i), HasState: !deleted()}
		if f.stored = append(f.stored, e); e.HasState {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func never() bool { return false }

func (f *fake) all(t *testing.T, q Query) (ids []string, skipped []sharding.ShardID) {
	for {
		page, err := readPage(t.Context(), f, q)
		require.NoError(t, err)
		require.LessOrEqual(t, len(page.IDs), q.Limit)
		if ids, skipped = append(ids, page.IDs...), append(skipped, page.Skipped...); page.Next == nil {
			return ids, skipped
		}
		q.After, err = ParseCursor(page.Next.String())
		require.NoError(t, err)
	}
}

func TestEachEntityIsListedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(20) {
			r := rand.New(rand.NewPCG(seed, 0))
			f := &fake{shards: 12, chaos: rand.New(rand.NewPCG(seed, 1))}
			var want []string
			for shard := range sharding.ShardID(f.shards) {
				n, dense := []int{0, 1, 5, 2 * minBatch}[r.IntN(4)], r.IntN(2) == 0
				want = append(want, f.fill(shard, n, func() bool { return !dense && r.IntN(50) > 0 })...)
			}
			got, _ := f.all(t, Query{Limit: []int{7, minBatch, MaxLimit}[seed%3]})
			require.Equal(t, want, got, "seed %d", seed)
		}
	})
}

func TestWaitingShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{shards: 6, waiting: map[sharding.ShardID]bool{1: true, 4: true}}
		want := slices.Concat(f.fill(0, 2, never), f.fill(2, 3, never), f.fill(5, 1, never))

		page, err := readPage(t.Context(), f, Query{Limit: 2})
		require.NoError(t, err, "a full page does not need the next shard")
		assert.Equal(t, want[:2], page.IDs)
		for _, q := range []Query{{Limit: 3}, {Limit: 2, After: *page.Next}} {
			_, err = readPage(t.Context(), f, q)
			assert.True(t, rpc.HasKind(err, problem.Unavailable))
			assert.ErrorContains(t, err, "shard 1 ")
		}

		for limit := 1; limit <= len(want)+1; limit++ {
			got, skipped := f.all(t, Query{Limit: limit, Partial: true})
			assert.Equal(t, want, got, "limit %d", limit)
			assert.Equal(t, []sharding.ShardID{1, 4}, skipped, "limit %d", limit)
		}
	})
}

func TestRoundsGrowOverEmptyShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{shards: 100_000}
		want := f.fill(99_999, 1, never)
		page, err := readPage(t.Context(), f, Query{Limit: 1})
		require.NoError(t, err)
		assert.Equal(t, Page{IDs: want}, page)
		assert.Less(t, f.locates/2, 35, "a round locates its shards before and after it reads them")
	})
}

func TestForeignCursorsAreRefused(t *testing.T) {
	for _, text := range []string{"bob", "user-42", "!", "9g", "ggBA=", "giBA"} {
		_, err := ParseCursor(text)
		assert.Error(t, err, text)
	}
}
