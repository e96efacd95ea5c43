package entity

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// open says whether the shop's shard has its log open.
func (s *shop) open() bool {
	return isOpen(s.find(0, s.epoch))
}

// isOpen relies on a closed log having no uncommitted position.
func isOpen(s *shard) bool { return !s.storage.Committed(math.MaxUint64) }

var soonRests = Habits{IdleAfter: time.Minute, ShardIdleAfter: 10 * time.Minute}

func in(d time.Duration) string { return fmt.Sprintf("%q", time.Now().Add(d).Format(time.RFC3339Nano)) }

// A shard without entities closes its log after a while, and opens it for the next message. Nothing is lost by that.
func TestAShardWithoutEntitiesRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()}, soonRests)
		for n := 1; n < 4; n++ {
			s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, fmt.Sprint(n))
			s.pass(2 * time.Minute)
			assert.Zero(t, s.Live())
			assert.True(t, s.open(), "its time begins when the last entity has left")
			s.pass(8 * time.Minute)
			assert.True(t, s.open())
			s.pass(2 * time.Minute)
			assert.False(t, s.open())
			assert.Nil(t, s.find(0, s.epoch).cells)
		}
		shards, _ := s.Size()
		assert.Equal(t, 1, shards, "the node has it all the same")
		s.restart()
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "3")
	})
}

// An alarm comes in time, and once, though its shard is closed; so does one that is due while the store gives no rows.
func TestAnAlarmWakesAShardThatRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()}, soonRests)
		s.want(s.ask("a", "later", in(time.Hour), 0), protocol.StatusOK, "{}")
		s.want(s.ask("b", "later", in(2*time.Hour), 0), protocol.StatusOK, "{}")
		s.pass(59 * time.Minute)
		require.False(t, s.open())
		s.pass(time.Minute)
		assert.Equal(t, []string{"a"}, s.EntityIDs(0))
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "100")
		s.pass(30 * time.Minute)
		require.False(t, s.open())

		s.disk.hide(true)
		s.pass(31 * time.Minute)
		assert.Zero(t, s.Live())
		s.disk.hide(false)
		s.pass(2 * time.Second)
		assert.Equal(t, []string{"b"}, s.EntityIDs(0))
		s.want(s.ask("b", "show", "{}", 0), protocol.StatusOK, "100")
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "100")
	})
}

// An alarm whose changes the store does not take comes again, without another message.
func TestAnAlarmComesAgainWhileTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()}, soonRests)
		s.want(s.ask("a", "later", in(time.Minute), 0), protocol.StatusOK, "{}")
		s.disk.set(false, fmt.Errorf("%w: the disk is full", journal.ErrUnavailable))
		s.pass(2 * time.Minute)
		s.disk.set(false, nil)
		s.pass(2 * time.Second)
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "100")
	})
}

// A log with records that are not durable yet stays open, and what it has taken is there.
func TestRowsBeingWrittenHoldTheShardOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()}, soonRests)
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		s.disk.set(true, nil)
		answer := s.ask("a", "plus", 2, 0)
		s.pass(time.Hour)
		assert.Zero(t, s.Live())
		assert.True(t, s.open())
		s.silent(answer)
		s.disk.sync(t)
		s.want(answer, protocol.StatusOK, "3")
		s.disk.set(false, nil)
		s.pass(20 * time.Minute)
		assert.False(t, s.open())
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "3")
	})
}

// An entity stays in memory while it is to hear the end of something: made anew it would start that again.
func TestWhatAnEntityHasStartedKeepsItInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, nil, Habits{IdleAfter: time.Second, MaxLive: 1, ShardIdleAfter: time.Second})
		var asked atomic.Int32
		answer := make(chan struct{})
		s.setSystem(outside{s, func() { asked.Add(1); <-answer }})
		s.want(s.ask("a", "forward", `"c"`, 0), protocol.StatusOK, "{}")
		s.pass(time.Minute)
		assert.Equal(t, []string{"a"}, s.EntityIDs(0))
		close(answer)
		s.pass(time.Minute)
		assert.Zero(t, s.Live())
		assert.EqualValues(t, 1, asked.Load(), "it was sent once")
		assert.False(t, s.open())
		s.want(s.ask("c", "show", "{}", 0), protocol.StatusOK, "7")
	})
}

// outside does something before each ask.
type outside struct {
	*shop
	first func()
}

func (o outside) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	o.first()
	return o.shop.AskEntity(ctx, t, id, payload)
}

// Many shards that were used once are as if they never had been.
func TestManyShardsRest(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	synctest.Test(t, func(t *testing.T) {
		const shards = restTogether + 5
		s := newShop(t, journal.NewMemory(), soonRests)
		all := make([]protocol.ShardEpoch, shards)
		for i := range all {
			all[i] = protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: 1}
			s.Start(all[i].Shard, 1)
		}
		s.Extend(all, s.cfg.Now().Add(time.Hour))
		for _, at := range all {
			s.Deliver(at.Shard, 1, &protocol.Deliver{
				Entity:  "a",
				Payload: append([]byte{byte(sharding.FormatJSON)}, `{"plus":1}`...),
			})
		}
		s.pass(2 * time.Minute)
		assert.Equal(t, shards, s.quiet.shards.Len())
		s.pass(10 * time.Minute)
		assert.Zero(t, s.quiet.shards.Len())
		for _, one := range s.shards.all() {
			assert.False(t, isOpen(one))
		}
	})
}

// Shards that open and close all the time lose no message and do none twice.
func TestMessagesWhileShardsRest(t *testing.T) {
	s := newShop(t, journal.NewMemory(), Habits{IdleAfter: 1, ShardIdleAfter: 1})
	done := make(chan struct{})
	var sweeps sync.WaitGroup
	sweeps.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				s.Sweep()
			}
		}
	})
	for i := range 3000 {
		r := <-s.ask("a", "plus", 1, 0)
		require.Equal(t, fmt.Sprint(i+1), string(r.Payload[1:]), "%s", r.Status)
		if i%100 == 0 { // the others come while it closes
			require.Eventually(t, func() bool { return !s.open() }, patience, 10*time.Microsecond)
		}
	}
	close(done)
	sweeps.Wait()
}
