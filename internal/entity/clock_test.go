package entity

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// bell is an entity that notes when its alarms came, by its own clock.
type bell struct{ Rings int }

// bells are a shop of them, on a machine whose clock the test sets.
type bells struct {
	*shop
	ahead atomic.Int64 // of the machine's clock, against the true time
	mu    sync.Mutex
	rang  map[string][]time.Time
	early []string
}

func newBells(t *testing.T) *bells {
	b := &bells{shop: newShop(t, &disk{Memory: journal.NewMemory()}, soonRests), rang: map[string][]time.Time{}}
	b.setWall(func() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) })
	ring := durable.Command[bell, time.Time, int]{Name: "ring"}
	b.setKind(durable.New("bell", durable.Options[bell]{},
		durable.On(durable.Command[bell, time.Duration, durable.None]{Name: "set"},
			func(_ *bell, t *durable.Turn, after time.Duration) (durable.None, error) {
				ring.At(t, t.Now().Add(after), t.Now().Add(after))
				return durable.None{}, nil
			}),
		durable.On(ring, func(s *bell, t *durable.Turn, due time.Time) (int, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.rang[t.ID()] = append(b.rang[t.ID()], time.Now())
			if t.Now().Before(due) {
				b.early = append(b.early, fmt.Sprintf("%s at %s, due at %s", t.ID(), t.Now(), due))
			}
			s.Rings++
			return s.Rings, nil
		}),
		durable.On(durable.Command[bell, durable.None, int]{Name: "count"},
			func(s *bell, _ *durable.Turn, _ durable.None) (int, error) { s.Rings++; return s.Rings, nil }),
	))
	return b
}

// set moves the machine's clock.
func (b *bells) set(by time.Duration) { b.ahead.Add(int64(by)) }

func (b *bells) times(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.rang[id])
}

func (b *bells) alarm(id string, after time.Duration) {
	b.want(b.ask(id, "set", int64(after), 0), protocol.StatusOK, "{}")
}

// If the clock is set forward, an alarm whose time has come by that comes at once, though its shard may rest. If it is
// set back, none comes early, and each comes when the clock has come up to its time.
func TestAlarmsFollowTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBells(t)
		b.alarm("a", 5*time.Hour)
		b.pass(time.Hour)
		require.False(t, b.open())
		b.set(4 * time.Hour)
		b.pass(time.Second)
		assert.Equal(t, 1, b.times("a"))

		b.pass(time.Hour)
		b.alarm("b", time.Hour)
		b.pass(30 * time.Minute)
		b.set(-4 * time.Hour)
		b.pass(4 * time.Hour)
		assert.Zero(t, b.times("b"))
		b.pass(30*time.Minute + time.Second)
		assert.Equal(t, 1, b.times("b"))
		b.alarm("c", time.Minute)
		b.pass(time.Minute + time.Second)
		assert.Equal(t, 1, b.times("c"))
		assert.Empty(t, b.early)
	})
}

// What an entity tries again after a pause does not wait until a clock that was set back has come up to it. Nor do the
// alarms that it sets then.
func TestPausesOutliveAClockThatIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBells(t)
		b.set(5 * time.Hour)
		b.alarm("a", time.Hour)
		b.set(-5 * time.Hour)
		b.alarm("a", 30*time.Second) // before the entity leaves memory
		b.pass(31 * time.Second)
		assert.Equal(t, 1, b.times("a"))
		assert.Empty(t, b.early)

		s := newShop(t, nil)
		var ahead, fails atomic.Int64
		s.setWall(func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) })
		s.setSystem(failing{s, &fails})
		ahead.Store(int64(5 * time.Hour))
		fails.Store(8)
		s.want(s.ask("a", "forward", `"c"`, 0), protocol.StatusOK, "{}")
		s.pass(time.Second)
		require.Positive(t, fails.Load())
		ahead.Store(0)
		s.pass(2 * time.Minute)
		s.want(s.ask("c", "show", "{}", 0), protocol.StatusOK, "7")
	})
}

// A request with a key is known for an hour, less what the clock was set forward meanwhile.
func TestKeysWhileTheClockIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBells(t)
		count := func(key uint64, want string) {
			t.Helper()
			b.want(b.ask("a", "count", "{}", key), protocol.StatusOK, want)
		}
		count(1, "1")
		b.set(30 * time.Minute)
		b.pass(29 * time.Minute)
		count(2, "2") // each change has the entity forget what is too old
		count(1, "1")
		b.set(-5 * time.Hour)
		b.pass(30 * time.Minute)
		count(3, "3")
		count(2, "2")
		b.set(5 * time.Hour)
		count(3, "3")
	})
}

// However a clock jumps, every alarm comes once, none before its time by its entity's own clock, and the lease holds.
func TestNoJumpLosesAnAlarm(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			b, random := newBells(t), rand.New(rand.NewPCG(seed, 1))
			const alarms = 40
			for i := range alarms {
				b.alarm(fmt.Sprint(i), time.Duration(random.Int64N(int64(6*time.Hour))))
				if random.IntN(3) == 0 {
					b.set(time.Duration(random.Int64N(int64(10*time.Hour))) - 5*time.Hour)
				}
				b.pass(time.Duration(random.Int64N(int64(10 * time.Minute))))
			}
			b.ahead.Store(0)
			b.pass(time.Hour)
			b.ahead.Store(int64(1000 * time.Hour)) // later than any alarm
			b.pass(2 * time.Minute)
			for i := range alarms {
				assert.Equal(t, 1, b.times(fmt.Sprint(i)), "seed %d, alarm %d", seed, i)
			}
			assert.Empty(t, b.early)
		})
	}
}

// failing has the first asks fail.
type failing struct {
	*shop
	left *atomic.Int64
}

func (f failing) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	if f.left.Add(-1) >= 0 {
		return nil, errors.New("nobody is there")
	}
	return f.shop.AskEntity(ctx, t, id, payload)
}

// An alarm became due while the node was away. It comes before what is sent once the node is back: a command that sets
// the alarm anew would else take it away.
func TestOverdueAlarmsComeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBells(t)
		b.alarm("a", time.Hour)
		b.Stop(0, b.epoch)
		<-b.stopped
		b.set(2 * time.Hour)
		b.epoch++
		b.begin()
		b.alarm("a", time.Hour)
		assert.Equal(t, 1, b.times("a"))
		b.pass(time.Hour + time.Second)
		assert.Equal(t, 2, b.times("a"))
	})
}

// An alarm may be due before the record that sets it is durable.
func TestAlarmThatIsSoonerThanTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBells(t)
		b.disk.slow = true
		b.ask("a", "set", int64(time.Millisecond), 0)
		b.pass(time.Second)
		for range 2 { // the record that sets it, and the one that clears it
			b.disk.sync(t)
			b.pass(time.Second)
		}
		assert.Equal(t, 1, b.times("a"))
	})
}
