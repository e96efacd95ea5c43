package entity

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// With remember the entities that have kept something are in memory as soon as their shard is there, a few at a time:
// also those of before somebody asked for that, and those that have an alarm.
func TestRemember(t *testing.T) {
	const entities = 10_000
	synctest.Test(t, func(t *testing.T) {
		store := journal.NewMemory()
		first := newShop(t, store)
		first.want(first.ask("alarm", "later", in(24*time.Hour), 0), protocol.StatusOK, "{}")
		for i := range entities - 1 {
			first.ask(fmt.Sprint("e", i), "plus", 1, 0)
		}
		first.want(first.ask("nothing", "show", "{}", 0), protocol.StatusOK, "0")
		synctest.Wait()
		first.Stop(0, 1)
		<-first.stopped

		next := func(epoch sharding.Epoch, h Habits) *shop {
			s := newShopOf(t, totalKind, store, epoch, h)
			s.Sweep()
			synctest.Wait()
			return s
		}
		s := next(2, Habits{})
		assert.Zero(t, s.Live())

		s = next(3, Habits{Remember: true})
		for began := time.Now(); s.Live() < entities; {
			<-time.After(shardlog.WakePause / 4)
			synctest.Wait()
			pauses := int64(time.Since(began) / shardlog.WakePause)
			require.LessOrEqual(t, s.Live(), (pauses+1)*shardlog.WakeBatch)
			require.LessOrEqual(t, pauses, int64(entities/shardlog.WakeBatch+1))
		}
		assert.Contains(t, s.EntityIDs(0), "alarm")
		assert.NotContains(t, s.EntityIDs(0), "nothing")

		s = next(4, Habits{Remember: true, MaxLive: 1000})
		<-time.After(20 * shardlog.WakePause)
		assert.EqualValues(t, 1000, s.Live(), "whoever came next would have another one leave")

		s = next(5, Habits{Remember: true})
		assert.NotZero(t, s.Live())
		s.Stop(0, 5)
		<-s.stopped
		s.pass(time.Minute)
		assert.Zero(t, s.Live(), "a shard that leaves is not remembered")
	})
}

// An entity that keeps state loses nothing when it leaves memory, even where its state is in memory alone.
func TestIdleEntitiesComeBackAsTheyWere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, nil, Habits{IdleAfter: time.Second, MaxLive: 1, ShardIdleAfter: time.Second, Remember: true})
		for n := 1; n < 4; n++ {
			s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, fmt.Sprint(n))
			s.want(s.ask("b", "plus", 1, 0), protocol.StatusOK, fmt.Sprint(n))
			s.pass(time.Minute)
			assert.Zero(t, s.Live())
			assert.False(t, s.open())
		}
	})
}

// Beyond the bound as many leave as are too many, however long they take.
func TestNoMoreLeaveThanAreTooMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, nil, Habits{MaxLive: 5})
		for i := range 9 {
			s.want(s.ask(fmt.Sprint(i), "plus", 1, 0), protocol.StatusOK, "1")
		}
		synctest.Wait()
		pool := s.cfg.Pool.workers
		workers := pool.Stats().Workers
		pool.Resize(pool.Stats().Base, workers)
		for i := range workers {
			s.ask(fmt.Sprint("h", i), "hang", "{}", 0)
		}
		synctest.Wait()
		for range 3 {
			s.Sweep()
		}
		assert.EqualValues(t, 9+workers-5, len(s.find(0, 1).cellsWhere((*cell).isLeaving)))
	})
}

// A command that an entity does by itself comes again after a panic and after an error, and leaves nothing in the
// index once it has succeeded, though the entity has left memory in between.
func TestAnAlarmComesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tries atomic.Int32
		try := durable.Command[total, durable.None, int]{Name: "try"}
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d, Habits{IdleAfter: time.Second})
		s.setKind(durable.New("total", durable.Options[total]{},
			durable.On(inTime, func(_ *total, t *durable.Turn, at time.Time) (durable.None, error) {
				try.At(t, at, durable.None{})
				return durable.None{}, nil
			}),
			durable.On(try, func(s *total, t *durable.Turn, _ durable.None) (int, error) {
				switch n := tries.Add(1); {
				case n == 1:
					panic("at first")
				case n < 9:
					return 0, errors.New("not yet")
				}
				s.N++
				return s.N, nil
			}),
		))
		s.want(s.ask("a", "later", in(time.Minute), 0), protocol.StatusOK, "{}")
		s.pass(time.Hour)
		assert.EqualValues(t, 9, tries.Load())
		rows, err := d.log.Rows(t.Context(), 0, "", nil, 0)
		require.NoError(t, err)
		assert.Empty(t, rows)
	})
}

// Whole batches of deleted entities are neither loaded, nor taken for the end of the shard.
func TestRememberSkipsDeletedEntities(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := journal.NewMemory()
		first := newShop(t, store)
		first.want(first.ask("live", "plus", 1, 0), protocol.StatusOK, "1")
		first.Close()
		log, err := store.Open(t.Context(), journal.Place{Type: "t"}, 2, func(journal.Position, error) {})
		require.NoError(t, err)
		for i := range 3 * shardlog.WakeBatch {
			meta := journal.Row{Entity: fmt.Sprint("deleted ", i), Key: []byte("m"), Value: []byte{0xa0}}
			_, err = log.Append([]journal.Row{meta})
			require.NoError(t, err)
		}
		log.Close()

		s := newShopOf(t, totalKind, store, 3, Habits{Remember: true})
		s.Sweep()
		<-time.After(time.Second)
		assert.EqualValues(t, 1, s.Live())
	})
}
