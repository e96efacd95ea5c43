//go:build unix

package postgres

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

func cart(shard int) journal.Place {
	return journal.Place{Type: "cart", Shard: sharding.ShardID(shard)}
}

func ignore(journal.Position, error) {}

// startOpen calls Open, and returns once the call is queued. The caller has the writer's turn.
func startOpen(ctx context.Context, t *testing.T, s *Store, p journal.Place, e sharding.Epoch) <-chan error {
	before, done := queuedOpens(s), make(chan error, 1)
	go func() {
		_, err := s.Open(ctx, p, e, ignore)
		done <- err
	}()
	require.Eventually(t, func() bool { return queuedOpens(s) > before }, patience, time.Millisecond)
	return done
}

func queuedOpens(s *Store) int {
	s.opens.mu.Lock()
	defer s.opens.mu.Unlock()
	return len(s.opens.waiting)
}

// Concurrent opens share a transaction, and each gets its own shard's position.
func testManyOpens(t *testing.T, server *pgtest.Server) {
	const shards = 1000
	s := open(t, server.URL)
	defer s.Close()
	require.NoError(t, s.claim(t.Context()))
	server.SQL(`INSERT INTO drover_shards SELECT 'cart', i, 1, i FROM generate_series(0, 999, 2) i`)
	s.writing <- struct{}{}
	var wg sync.WaitGroup
	for i := range shards {
		wg.Go(func() {
			if l, err := s.Open(t.Context(), cart(i), 2, ignore); assert.NoError(t, err) {
				assert.EqualValues(t, i*(1-i%2), l.Durable())
			}
		})
	}
	require.Eventually(t, func() bool { return queuedOpens(s) == shards }, patience, time.Millisecond)
	<-s.writing
	wg.Wait()
	assert.Equal(t, "1000 1", server.SQL(`
		SELECT count(*) || ' ' || count(DISTINCT xmin::text) FROM drover_shards WHERE epoch = 2`))
}

// A fenced call, a canceled one and two for the same shard do not affect each other.
func testMixedOpens(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL)
	defer s.Close()
	journaltest.Own(t, s, cart(0), 5)
	ctx, cancel := context.WithCancel(t.Context())
	s.writing <- struct{}{}
	fenced, canceled := startOpen(t.Context(), t, s, cart(0), 4), startOpen(ctx, t, s, cart(1), 1)
	first, second := startOpen(t.Context(), t, s, cart(2), 1), startOpen(t.Context(), t, s, cart(2), 2)
	cancel()
	assert.ErrorIs(t, <-canceled, journal.ErrUnavailable)
	<-s.writing
	require.ErrorIs(t, <-fenced, journal.ErrFenced)
	require.NoError(t, <-first)
	require.NoError(t, <-second)
	assert.Equal(t, "0:5 2:2", server.SQL(`
		SELECT string_agg(shard || ':' || epoch, ' ' ORDER BY shard) FROM drover_shards`))
}

// An operator's transaction is not ended, and delays only the shard that it has locked.
func testLockedShard(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL)
	defer s.Close()
	journaltest.Own(t, s, cart(0), 1)
	admin, err := pgx.Connect(t.Context(), server.URL)
	require.NoError(t, err)
	defer admin.Close(t.Context())
	_, err = admin.Exec(t.Context(), `BEGIN; SELECT * FROM drover_shards FOR UPDATE`)
	require.NoError(t, err)

	s.writing <- struct{}{}
	locked := startOpen(t.Context(), t, s, cart(0), 2)
	<-s.writing
	other := journaltest.Own(t, s, cart(1), 1)
	other.Settle(t, add(t, other, change(1)))
	assert.Empty(t, locked)
	require.ErrorIs(t, <-locked, errLocked)
	_, err = admin.Exec(t.Context(), `COMMIT`)
	require.NoError(t, err)
	journaltest.Own(t, s, cart(0), 2)
}

// BenchmarkTakeover measures the time until each of many shards has been opened, has read its alarms and an entity,
// and has committed a write.
func BenchmarkTakeover(b *testing.B) {
	server := pgtest.Start(b)
	for _, shards := range []int{1, 300, 3333} {
		b.Run(fmt.Sprint(shards), func(b *testing.B) {
			s := open(b, fresh(b, server))
			defer s.Close()
			epoch := sharding.Epoch(0)
			takeOver := func() {
				epoch++
				var wg sync.WaitGroup
				for i := range shards {
					wg.Go(func() { assert.NoError(b, firstWrite(b.Context(), s, cart(i), epoch)) })
				}
				wg.Wait()
			}
			takeOver()
			for b.Loop() {
				takeOver()
			}
		})
	}
}

func firstWrite(ctx context.Context, s *Store, p journal.Place, e sharding.Epoch) error {
	done := make(chan error, 1)
	l, err := s.Open(ctx, p, e, func(_ journal.Position, err error) { done <- err })
	if err != nil {
		return err
	}
	defer l.Close()
	for _, entity := range []string{"", "ada"} {
		if _, err := l.Rows(ctx, 0, entity, nil, 0); err != nil {
			return err
		}
	}
	if _, err := l.Append(change(1)); err != nil {
		return err
	}
	return <-done
}
