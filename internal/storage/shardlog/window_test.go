package shardlog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// watchedStore counts the reads of the index. Each takes delay, and sees the rows as they were in the middle of that.
type watchedStore struct {
	journal.Store
	delay time.Duration
	reads atomic.Int64
}

type watchedLog struct {
	journal.Log
	store *watchedStore
}

func (s *watchedStore) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, notify func(journal.Position, error),
) (journal.Log, error) {
	log, err := s.Store.Open(ctx, p, e, notify)
	return watchedLog{log, s}, err
}

func (l watchedLog) Rows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	[]journal.Row, error,
) {
	l.store.reads.Add(1)
	<-time.After(l.store.delay / 2)
	defer func() { <-time.After(l.store.delay / 2) }()
	return l.Log.Rows(ctx, after, entity, from, most)
}

// alarms sets one timer for each entity, as their hosts do.
type alarms struct {
	t       *testing.T
	l       *Log
	log     journal.Log
	set     map[string]int64
	lastDue map[string]int64 // when a timer that was due was last replaced
}

// move replaces a timer. The zero time removes it.
func (a alarms) move(id string, to time.Time) {
	var at int64
	if !to.IsZero() {
		at = to.UnixNano()
	}
	if now := time.Now().UnixNano(); a.set[id] != 0 && a.set[id] <= now {
		a.lastDue[id] = now
	}
	if rows := (Timers{Due: at}).Replace(id, Timers{Due: a.set[id]}); rows != nil {
		_, err := a.l.Append(a.log, rows)
		require.NoError(a.t, err)
	}
	a.set[id] = at
	a.l.ScheduleTimer(at)
}

// A read would pass the tombstones of all timers that have fired or were postponed.
func TestTimersFireWithoutReadingTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &watchedStore{Store: journal.NewMemory()}
		l, log, o := open(t, store, 1)
		a := alarms{t, l, log, map[string]int64{}, map[string]int64{}}
		for range 200 {
			for i := range 300 {
				a.move(fmt.Sprint("session ", i), time.Now().Add(time.Hour))
			}
			a.move("game", time.Now().Add(time.Second))
			<-time.After(time.Second)
			require.Equal(t, []string{"game"}, o.taken())
			a.move("game", time.Time{})
		}
		assert.LessOrEqual(t, store.reads.Load(), int64(2))
	})
}

// Whatever is set or removed, also during a read, no timer is missed, and none fires early.
func TestEveryTimerFires(t *testing.T) {
	const tick = 10 * time.Millisecond
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			store := &watchedStore{Store: journal.NewMemory(), delay: time.Duration(seed%3) * 15 * time.Millisecond}
			l, log, o := open(t, store, 1)
			a := alarms{t, l, log, map[string]int64{}, map[string]int64{}}
			entities := []int{20, 150, 600, 2000}[seed%4]
			for step := range 600 {
				for range random.IntN(entities/10) * (1 - step/400) {
					id, at := fmt.Sprint(random.IntN(entities)), time.Now().Add(time.Duration(random.Int64N(1e9)))
					if seed >= 6 {
						at = at.Truncate(time.Second / 2) // many at once, and some in the past
					}
					a.move(id, at)
				}
				<-time.After(tick)
				now := time.Now().UnixNano()
				for _, id := range slices.Compact(o.taken()) {
					if at := a.set[id]; at != 0 && at <= now {
						a.move(id, time.Time{})
					} else if store.delay == 0 { // otherwise a read may be out of date
						// A scan runs beside the moves, and may have seen a due timer that this step has replaced.
						require.LessOrEqual(t, now-a.lastDue[id], int64(tick), "seed %d: %s is woken early", seed, id)
					}
				}
				for id, at := range a.set {
					if at != 0 && at < now-int64(time.Second) {
						t.Fatalf("seed %d: the timer of %s is missed", seed, id)
					}
				}
			}
		})
	}
}
