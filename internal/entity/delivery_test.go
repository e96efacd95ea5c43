package entity

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

func TestLimitsOfEntitiesFit(t *testing.T) {
	assert.LessOrEqual(t, keeper.MaxPayload, protocol.MaxPayload)
	assert.LessOrEqual(t, keeper.MaxRecord, journal.MaxRecord)
}

func (d *disk) rowsOf(t *testing.T, id string) int {
	rows, err := d.log.Log.Rows(t.Context(), 0, id, nil, 0)
	require.NoError(t, err)
	return len(rows)
}

// Requests with keys do not wait for each other's commit. A retry does, and is not applied again.
func TestKeyedRequestsShareACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		for key := range uint64(20) {
			s.want(s.ask("a", "plus", 0, key+1), protocol.StatusOK, "0")
		}
		s.restart() // from now on every key is looked up
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "0")
		d.set(true, nil)
		first, second := s.ask("a", "plus", 1, 100), s.ask("a", "plus", 1, 101)
		retry := s.ask("a", "plus", 1, 100)
		synctest.Wait()
		assert.Len(t, d.log.waiting, 2)
		d.set(false, nil)
		d.sync(t)
		s.want(first, protocol.StatusOK, "1")
		s.want(second, protocol.StatusOK, "2")
		s.want(retry, protocol.StatusOK, "1")
	})
}

// The records of an entity that nobody uses again go away, across a restart, and it does not stay in memory for that.
func TestRecordsOfAnIdleEntityExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		s.want(s.ask("a", "plus", 1, 1), protocol.StatusOK, "1")
		s.restart()
		s.pass(59 * time.Minute)
		assert.Equal(t, 3, d.rowsOf(t, "a"))
		s.pass(time.Minute + 2*time.Second)
		assert.Equal(t, 2, d.rowsOf(t, "a"))
		assert.Zero(t, d.rowsOf(t, ""), "the index")
		assert.Zero(t, s.Live())
	})
}

// An older release finds an alarm only by a row with its very time, also if records expire earlier.
func TestIndexHasTheAlarmBesideTheExpiry(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	at := time.Now().Add(48 * time.Hour)
	s.want(s.ask("a", "later", fmt.Sprintf("%q", at.Format(time.RFC3339Nano)), 1), protocol.StatusOK, "")
	rows, err := d.log.Rows(t.Context(), 0, "", nil, 0)
	require.NoError(t, err)
	require.Len(t, rows, 2)
	assert.Equal(t, shardlog.TimerKey(at.UnixNano(), "a"), rows[1].Key)
}

// Backoff survives passivation, and stuck work stays counted. A restart retries at once.
func TestParkedAlarmOutOfMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int64
		var fixed atomic.Bool
		kind := durable.New("total", durable.Options[total]{IdleAfter: time.Second},
			durable.On(inTime, func(_ *total, t *durable.Turn, at time.Time) (durable.None, error) {
				plus.At(t, at, 1)
				return durable.None{}, nil
			}),
			durable.On(plus, func(*total, *durable.Turn, int) (int, error) {
				if runs.Add(1); fixed.Load() {
					return 0, nil
				}
				return 0, errors.New("broken")
			}))
		s := newShopOf(t, kind, &disk{Memory: journal.NewMemory()}, 1)
		s.want(s.ask("a", "later", `"1999-01-01T00:00:00Z"`, 0), protocol.StatusOK, "")
		s.pass(10 * time.Minute)
		assert.Zero(t, s.Live())
		assert.EqualValues(t, 19, runs.Load())
		assert.Equal(t, []string{"a"}, s.StuckEntities("", 10))

		s.restart()
		s.pass(time.Second)
		assert.EqualValues(t, 20, runs.Load())
		work, entities := s.StuckWork()
		assert.Equal(t, [2]int{1, 1}, [2]int{work, entities})
		fixed.Store(true)
		s.pass(time.Minute)
		assert.Empty(t, s.StuckEntities("", 10))
	})
}

// A command that panics does not make the entity forget changes that wait for their commit.
func TestPanicBeforeTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		d.set(true, nil)
		s.ask("a", "plus", 1, 0)
		s.ask("a", "plus", 666, 0)
		last := s.ask("a", "plus", 1, 0)
		s.pass(time.Minute)
		d.set(false, nil)
		d.sync(t)
		s.want(last, protocol.StatusOK, "3")
	})
}

// slowTells records Tells, and holds up the first.
type slowTells struct {
	sharding.System
	gate chan struct{}
	told chan string
}

func (s slowTells) TellEntity(_ sharding.TypeName, id string, _ []byte) error {
	if id == "1" {
		<-s.gate
	}
	s.told <- id
	return nil
}

// A turn that is committed at once does not overtake the Tells of an earlier one that are still leaving.
func TestTellsLeaveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := durable.New("total", durable.Options[total]{},
			durable.On(plus, func(s *total, t *durable.Turn, n int) (int, error) {
				s.N += n
				return 0, plus.Tell(t, totals.Ref(fmt.Sprint(n)), 0)
			}))
		d := &disk{Memory: journal.NewMemory(), slow: true}
		s := newShopOf(t, kind, d, 1)
		tells := slowTells{gate: make(chan struct{}), told: make(chan string, 2)}
		s.setSystem(tells)
		s.ask("a", "plus", 1, 0)
		synctest.Wait()
		d.set(false, nil)
		go d.sync(t)
		synctest.Wait()
		s.ask("a", "plus", 2, 0)
		synctest.Wait()
		close(tells.gate)
		assert.Equal(t, "12", <-tells.told+<-tells.told)
	})
}

// An effect whose result cannot be written does not run again, however often the entity is loaded meanwhile.
func TestEffectIsNotRepeatedWhileTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int64
		goOn := make(chan struct{})
		mail := durable.Effect[int, int]{Name: "mail"}
		kind := durable.New("total", durable.Options[total]{},
			durable.On(plus, func(_ *total, t *durable.Turn, n int) (int, error) {
				mail.Start(t, n, nil)
				return 0, nil
			}),
			durable.Read(show, func(s *total, _ *durable.Turn, _ durable.None) (int, error) { return s.N, nil }),
			durable.Outside[total](mail, func(context.Context, string, int) (int, error) {
				runs.Add(1)
				<-goOn
				return 0, nil
			}))
		d := &disk{Memory: journal.NewMemory()}
		s := newShopOf(t, kind, d, 1)
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "0")
		synctest.Wait()
		d.set(false, journal.ErrUnavailable)
		close(goOn)
		synctest.Wait()
		for range 10 {
			s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "0")
			synctest.Wait()
		}
		d.set(false, nil)
		s.pass(time.Minute)
		assert.EqualValues(t, 1, runs.Load())
		assert.Equal(t, 2, d.rowsOf(t, "a"), "the effect's row is gone")
	})
}

// e9a7720 deletes an index row that is not the time of an alarm, and leaves the meta row as it is.
func TestRecordsExpireWithoutTheirIndexRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		s.want(s.ask("a", "plus", 0, 1), protocol.StatusOK, "0")
		rows, err := d.log.Rows(t.Context(), 0, "", nil, 0)
		require.NoError(t, err)
		require.Len(t, rows, 1)
		_, err = d.log.Append([]journal.Row{{Key: rows[0].Key}})
		require.NoError(t, err)
		s.restart()
		for key := range uint64(30) {
			s.pass(20 * time.Minute)
			s.want(s.ask("a", "plus", 0, key+2), protocol.StatusOK, "0")
		}
		assert.Less(t, d.rowsOf(t, "a"), 10)
	})
}

type blob struct {
	Text string
}

// Two answers of one receipt fit into a record each, but not into one together.
func TestAnswersThatExceedOneRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type none = durable.None
		blobs := durable.Type[blob]("t")
		begin := durable.Command[blob, none, none]{Name: "begin"}
		echo := durable.Command[blob, int, int]{Name: "echo"}
		sink := durable.Command[blob, string, none]{Name: "sink"}
		back := durable.Command[blob, durable.Result[int], none]{Name: "back"}
		size := durable.Command[blob, none, int]{Name: "size"}
		kind := durable.New("blob", durable.Options[blob]{},
			durable.On(begin, func(_ *blob, t *durable.Turn, _ none) (none, error) {
				echo.Send(t, blobs.Ref("b"), 1, back)
				echo.Send(t, blobs.Ref("b"), 2, back)
				return none{}, nil
			}),
			durable.On(echo, func(_ *blob, _ *durable.Turn, n int) (int, error) { return n, nil }),
			durable.On(sink, func(*blob, *durable.Turn, string) (none, error) { return none{}, nil }),
			durable.Read(size, func(b *blob, _ *durable.Turn, _ none) (int, error) { return len(b.Text), nil }),
			durable.On(back, func(b *blob, t *durable.Turn, r durable.Result[int]) (none, error) {
				if r.Value == 1 {
					b.Text = strings.Repeat("x", 5<<20)
					return none{}, nil
				}
				for _, id := range []string{"c", "d", "e"} {
					sink.Send(t, blobs.Ref(id), b.Text[:4<<20], nil)
				}
				return none{}, nil
			}))
		s := newShopOf(t, kind, journal.NewMemory(), 1)
		s.want(s.ask("a", "begin", "{}", 0), protocol.StatusOK, "")
		s.pass(5 * time.Minute)
		work, _ := s.StuckWork()
		assert.Zero(t, work)
		s.want(s.ask("a", "size", "{}", 0), protocol.StatusOK, "5242880")
	})
}

func TestAlarmComesFirstAfterInspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, &disk{Memory: journal.NewMemory()})
		at := fmt.Sprintf("%q", time.Now().Add(time.Hour).Format(time.RFC3339))
		s.want(s.ask("a", "later", at, 0), protocol.StatusOK, "")
		s.Stop(0, s.epoch)
		<-s.stopped
		time.Sleep(2 * time.Hour)
		s.epoch++
		s.begin()
		s.Hold()
		s.deliver("a", keeper.Request{Op: keeper.Inspect}.Payload(), protocol.Command{})
		read := s.ask("a", "show", "{}", 0)
		s.Release()
		s.want(read, protocol.StatusOK, "100")
	})
}

// A long job in steps, each of which sets the alarm for the next, does not fill its mailbox with wakes.
func TestEntityThatIsAlwaysDueTakesCommands(t *testing.T) {
	var steps atomic.Int64
	busy := make(chan struct{})
	kind := durable.New("total", durable.Options[total]{},
		durable.On(plus, func(_ *total, t *durable.Turn, _ int) (int, error) {
			if steps.Add(1) == 5000 {
				close(busy)
			}
			plus.At(t, t.Now(), 1)
			return 0, nil
		}))
	s := newShopOf(t, kind, journal.NewMemory(), 1)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "0")
	<-busy
	sh := s.shards.get(0)
	sh.mu.Lock()
	c := sh.cells["a"]
	c.mu.Lock()
	waiting := 0
	for b := c.mailbox.first; b != nil; b = b.next {
		waiting += len(b.calls)
	}
	c.mu.Unlock()
	sh.mu.Unlock()
	assert.LessOrEqual(t, waiting, 1)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "0")
}

// A batch of slow Sends does not keep other messages of the receiver waiting until its end.
func TestSlowSendsLetOthersIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := durable.New("total", durable.Options[total]{},
			durable.On(forward, func(_ *total, t *durable.Turn, id string) (durable.None, error) {
				for range 60 {
					plus.Send(t, totals.Ref(id), 1, nil)
				}
				return durable.None{}, nil
			}),
			durable.On(plus, func(s *total, _ *durable.Turn, n int) (int, error) {
				<-time.After(time.Second)
				s.N += n
				return s.N, nil
			}),
			durable.Read(show, func(s *total, _ *durable.Turn, _ durable.None) (int, error) { return s.N, nil }))
		s := newShopOf(t, kind, nil, 1)
		s.want(s.ask("a", "forward", `"b"`, 0), protocol.StatusOK, "")
		s.pass(1500 * time.Millisecond)
		s.want(s.ask("b", "show", "{}", 0), protocol.StatusOK, "2")
		s.pass(2 * time.Minute)
		s.want(s.ask("b", "show", "{}", 0), protocol.StatusOK, "60")
	})
}

// An alarm that takes longer than its period delays a command by a few runs at most, also the first after a load.
func TestSlowPeriodicAlarmLetsCommandsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := durable.New("total", durable.Options[total]{},
			durable.On(plus, func(s *total, t *durable.Turn, _ int) (int, error) {
				select {
				case <-time.After(2 * time.Second):
				case <-t.Done():
				}
				plus.At(t, t.Now().Add(time.Second), 1)
				return 0, nil
			}),
			durable.Read(show, func(s *total, _ *durable.Turn, _ durable.None) (int, error) { return s.N, nil }))
		s := newShopOf(t, kind, &disk{Memory: journal.NewMemory()}, 1)
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "0")
		s.restart()
		s.pass(time.Minute)
		began := time.Now()
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "0")
		assert.Less(t, time.Since(began), 15*time.Second, "on the bubble's clock")
	})
}

// Alarms that are due together do not take a worker each while their handlers wait. All of them ring.
func TestAlarmsThatAreDueTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rung atomic.Int64
		goOn := make(chan struct{})
		kind := durable.New("total", durable.Options[total]{},
			durable.On(inTime, func(_ *total, t *durable.Turn, at time.Time) (durable.None, error) {
				plus.At(t, at, 1)
				return durable.None{}, nil
			}),
			durable.On(plus, func(*total, *durable.Turn, int) (int, error) { rung.Add(1); <-goOn; return 0, nil }))
		s := newShopOf(t, kind, nil, 1)
		at := fmt.Sprintf("%q", time.Now().Add(time.Minute).Format(time.RFC3339))
		for i := range wakeAhead + 500 {
			s.want(s.ask(fmt.Sprint(i), "later", at, 0), protocol.StatusOK, "")
		}
		s.pass(time.Minute + 5*time.Second)
		assert.InDelta(t, wakeAhead, rung.Load(), 50)
		close(goOn)
		s.pass(5 * time.Second)
		assert.EqualValues(t, wakeAhead+500, rung.Load())
	})
}
