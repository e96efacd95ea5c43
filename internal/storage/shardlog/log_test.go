package shardlog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// owner records what a log reports.
type owner struct {
	mu     sync.Mutex
	woken  []string
	failed bool
}

func (o *owner) Wake(entity string, _ int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.woken = append(o.woken, entity)
}

func (o *owner) taken() []string {
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	woken := o.woken
	o.woken = nil
	return woken
}

func (o *owner) Failed()                               { o.failed = true }
func (*owner) Congested(int) bool                      { return false }
func (*owner) PassivateAll(context.Context) error      { return nil }
func (*owner) AwaitLease(context.Context) (bool, bool) { return true, true }
func (*owner) Leaving() bool                           { return false }
func (*owner) Ended() bool                             { return false }
func (*owner) Opened()                                 {}
func (*owner) Appended([]journal.Row)                  {}
func (*owner) Unsealed()                               {}

// manualStore commits records only when the test says so.
type manualStore struct {
	journal.Store
	notify    func(journal.Position, error)
	committed journal.Position
}

type manualLog struct {
	journal.Log
	store *manualStore
}

func (s *manualStore) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, notify func(journal.Position, error),
) (journal.Log, error) {
	log, err := s.Store.Open(ctx, p, e, func(journal.Position, error) {})
	s.notify = notify
	return manualLog{log, s}, err
}

func (l manualLog) Durable() journal.Position { return l.store.committed }

func (s *manualStore) commit(at journal.Position) {
	s.committed = at
	s.notify(at, nil)
}

func open(t *testing.T, store journal.Store, epoch sharding.Epoch) (*Log, journal.Log, *owner) {
	o := &owner{}
	cfg := &Config{Type: "t", Wall: time.Now, Layout: func() *layout.Layout { return nil }}
	l := New(t.Context(), cfg, store, 0, epoch, o)
	t.Cleanup(l.Close)
	log, err := l.Open(t.Context())
	require.NoError(t, err)
	return l, log, o
}

var state = []journal.Row{{Entity: "e", Key: []byte("s"), Value: []byte{1}}}

func TestOutputsWaitForTheirCommitOrLearnOfItsLoss(t *testing.T) {
	store := &manualStore{Store: journal.NewMemory()}
	l, log, o := open(t, store, 1)
	var results []error
	for range 2 {
		at, err := l.Append(log, state)
		require.NoError(t, err)
		l.AfterCommit(at, func(lost error) { results = append(results, lost) })
	}
	assert.Empty(t, results)
	assert.False(t, l.CloseIfIdle(), "it has uncommitted records")
	store.commit(1)
	assert.Equal(t, []error{nil}, results)
	store.notify(0, journal.ErrLost)
	assert.Equal(t, []error{nil, journal.ErrLost}, results)
	assert.True(t, o.failed)
}

// The owner drops a reply that comes after the shard has stopped.
func TestAfterAllWaitsForRunningCallbacks(t *testing.T) {
	store := &manualStore{Store: journal.NewMemory()}
	l, log, _ := open(t, store, 1)
	at, err := l.Append(log, state)
	require.NoError(t, err)
	var order []string
	l.AfterCommit(at, func(error) { l.AfterAll(func() { order = append(order, "end") }) })
	l.AfterCommit(at, func(error) { order = append(order, "reply") })
	store.commit(at)
	assert.Equal(t, []string{"reply", "end"}, order)
}

func TestAfterAllFollowsTheEndOfTheLog(t *testing.T) {
	for name, end := range map[string]func(*Log, *manualStore){
		"failure": func(_ *Log, s *manualStore) { s.notify(0, journal.ErrLost) },
		"close":   func(l *Log, _ *manualStore) { l.Close() },
	} {
		store := &manualStore{Store: journal.NewMemory()}
		l, log, _ := open(t, store, 1)
		_, err := l.Append(log, state)
		require.NoError(t, err)
		calls := 0
		l.AfterAll(func() { calls++; l.Close() })
		assert.Zero(t, calls, name)
		end(l, store)
		assert.Equal(t, 1, calls, name)
	}
}

func TestNextOwnerWakesEntitiesFromTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := journal.NewMemory()
		first, log, _ := open(t, store, 1)
		_, err := first.Append(log, slices.Concat(
			Timers{Due: AtOnce}.Replace("busy", Timers{}),
			Timers{Due: time.Now().Add(time.Hour).UnixNano()}.Replace("alarm", Timers{})))
		require.NoError(t, err)
		first.Close()

		next, _, o := open(t, store, 2)
		assert.Equal(t, []string{"busy"}, o.taken())
		require.True(t, next.CloseIfIdle())
		<-time.After(time.Hour)
		assert.Equal(t, []string{"alarm"}, o.taken(), "the timer opens the log again")
	})
}

// The scan continues among the entities with open work, which the window of timers does not have.
func TestNextOwnerWakesMoreThanABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := journal.NewMemory()
		first, log, _ := open(t, store, 1)
		var want []string
		for i := range 2*WakeBatch + 1 {
			want = append(want, fmt.Sprintf("%04d", i))
			_, err := first.Append(log, Timers{Due: AtOnce}.Replace(want[i], Timers{}))
			require.NoError(t, err)
		}
		first.Close()

		_, _, o := open(t, store, 2)
		<-time.After(time.Minute)
		assert.Equal(t, want, o.taken())
	})
}

func TestSealSurvivesARestart(t *testing.T) {
	ctx, store := t.Context(), journal.NewMemory()
	first, _, _ := open(t, store, 1)
	require.NoError(t, first.With(ctx, func(h *Handle) error { return h.Seal(ctx) }))
	first.Close()

	next, log, _ := open(t, store, 2)
	require.ErrorIs(t, next.CheckServing(ctx, log), ErrSealed)
	h, err := next.Acquire(ctx, Request{})
	require.NoError(t, err)
	require.NoError(t, h.Fill(ctx, state))
	require.ErrorIs(t, h.UnsealIfEmpty(ctx), ErrSealed)
	require.NoError(t, h.Unseal(ctx))
	require.NoError(t, next.CheckServing(ctx, log))
	assert.False(t, next.CloseIfIdle(), "a handle keeps it open")
	h.Close()
	assert.True(t, next.CloseIfIdle())
}

func TestPauseDelaysAppendsUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, log, _ := open(t, journal.NewMemory(), 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, l.With(ctx, func(h *Handle) error { return h.Pause(ctx) }))
		began := time.Now()
		_, err := l.Append(log, state)
		require.NoError(t, err)
		assert.Equal(t, time.Second, time.Since(began))
	})
}
