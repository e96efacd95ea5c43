package entity

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// disk is a store whose records become durable when the test says so.
type disk struct {
	*journal.Memory
	mu      sync.Mutex
	slow    bool
	refuses error
	hidden  bool   // it gives no rows, and opens nothing
	damaged string // an entity whose rows cannot be read
	log     *diskLog
}

type diskLog struct {
	journal.Log
	disk    *disk
	hear    func(journal.Position, error)
	end     journal.Position
	durable journal.Position
	waiting [][]journal.Row
}

func (d *disk) Open(
	ctx context.Context,
	p journal.Place,
	e sharding.Epoch,
	hear func(journal.Position, error),
) (journal.Log, error) {
	if d.hides() {
		return nil, journal.ErrUnavailable
	}
	l, err := d.Memory.Open(ctx, p, e, hear)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	at := l.Durable()
	d.log = &diskLog{Log: l, disk: d, hear: hear, end: at, durable: at}
	return d.log, nil
}

func (l *diskLog) Append(rows []journal.Row) (journal.Position, error) {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	if l.disk.refuses != nil {
		return 0, l.disk.refuses
	}
	l.end++
	if !l.disk.slow {
		l.durable = l.end
		_, err := l.Log.Append(rows)
		return l.end, err
	}
	l.waiting = append(l.waiting, rows)
	return l.end, nil
}

func (l *diskLog) Durable() journal.Position {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	return l.durable
}

// Rows waits as a store does.
func (l *diskLog) Rows(
	ctx context.Context,
	after journal.Position,
	entity string,
	from []byte,
	most int,
) ([]journal.Row, error) {
	if l.disk.hides() {
		return nil, journal.ErrUnavailable
	}
	if entity != "" && entity == l.disk.damaged {
		return nil, fmt.Errorf("%w: %s cannot be read", journal.ErrDamaged, entity)
	}
	for tick := time.NewTicker(time.Millisecond); l.Durable() < after; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return l.Log.Rows(ctx, after, entity, from, most)
}

// sync makes everything durable.
func (d *disk) sync(t *testing.T) {
	d.mu.Lock()
	l := d.log
	for _, rows := range l.waiting {
		_, err := l.Log.Append(rows)
		assert.NoError(t, err)
	}
	end := l.end // an entity may append as soon as the lock is free
	l.waiting, l.durable = nil, end
	d.mu.Unlock()
	l.hear(end, nil)
}

// lose forgets what is not durable.
func (d *disk) lose() {
	d.mu.Lock()
	l := d.log
	l.waiting = nil
	d.mu.Unlock()
	l.hear(0, journal.ErrLost)
}

func (d *disk) hides() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hidden
}

func (d *disk) hide(hidden bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hidden = hidden
}

func (d *disk) set(slow bool, refuses error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow, d.refuses = slow, refuses
}

type total struct{ N int }

var (
	totals  = durable.Type[total]("t")
	plus    = durable.Command[total, int, int]{Name: "plus"}
	show    = durable.Command[total, durable.None, int]{Name: "show"}
	inTime  = durable.Command[total, time.Time, durable.None]{Name: "later"}
	forward = durable.Command[total, string, durable.None]{Name: "forward"}
	through = durable.Command[total, string, int]{Name: "through"}
	hang    = durable.Command[total, durable.None, int]{Name: "hang"}
	errOdd  = &durable.Error{Code: "odd", Text: "13 is odd"}
)

var totalKind = durable.New("total", durable.Options[total]{IdleAfter: time.Minute},
	durable.On(plus, func(s *total, _ *durable.Turn, n int) (int, error) {
		s.N += n
		switch n {
		case 13:
			return 0, errOdd
		case 666:
			panic("666")
		}
		return s.N, nil
	}),
	durable.Read(show, func(s *total, _ *durable.Turn, _ durable.None) (int, error) { return s.N, nil }),
	durable.On(inTime, func(_ *total, t *durable.Turn, at time.Time) (durable.None, error) {
		plus.At(t, at, 100)
		return durable.None{}, nil
	}),
	durable.On(forward, func(_ *total, t *durable.Turn, id string) (durable.None, error) {
		plus.Send(t, totals.Ref(id), 7, nil)
		return durable.None{}, nil
	}),
	durable.On(through, func(_ *total, t *durable.Turn, id string) (int, error) {
		return hang.Ask(t, t, totals.Ref(id), durable.None{})
	}),
	durable.On(hang, func(_ *total, t *durable.Turn, _ durable.None) (int, error) {
		<-t.Done()
		return 0, nil
	}),
)

// shop runs a kind on one shard.
type shop struct {
	drill atomic.Bool // the cluster is held
	*Runtime
	t       *testing.T
	disk    *disk
	epoch   sharding.Epoch
	mu      sync.Mutex
	asks    uint64
	replies map[uint64]chan protocol.Reply
	stopped chan struct{}
}

func newShop(t *testing.T, store journal.Store, habits ...Habits) *shop {
	return newShopOf(t, totalKind, store, 1, habits...)
}

func newShopOf(t *testing.T, kind sharding.Kind, store journal.Store, epoch sharding.Epoch, habits ...Habits) *shop {
	return newShopWith(t, kind, nil, store, epoch, append(habits, Habits{})[0])
}

func newShopWith(
	t *testing.T, kind sharding.Kind, service contract.Service, store journal.Store, epoch sharding.Epoch,
	habits Habits,
) *shop {
	s := &shop{t: t, epoch: epoch, replies: map[uint64]chan protocol.Reply{}, stopped: make(chan struct{}, 1)}
	s.disk, _ = store.(*disk)
	pool, began := NewPool(), time.Now()
	s.Runtime = New(Config{
		Type: "t", Kind: kind, Pool: pool, Logger: slog.New(slog.DiscardHandler), Store: store, System: s,
		Now: func() sharding.Instant { return sharding.Instant(time.Hour + time.Since(began)) },
		Reply: func(_ sharding.ShardID, _ sharding.Epoch, _ sharding.Member, r protocol.Reply) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.replies[r.Ask] <- r
		},
		Stopped:    func(sharding.ShardID, sharding.Epoch) { s.stopped <- struct{}{} },
		NotStarted: func(*protocol.Deliver, error) {},
		Misfit:     func(*protocol.Deliver, string) {},
		Panicked:   func() {},
		Habits:     habits,
		Service:    service,
		Held:       s.drill.Load,
	})
	t.Cleanup(func() { s.Close(); pool.Close() })
	s.begin()
	return s
}

// pass lets time pass, in a bubble, with the sweeps that come meanwhile.
func (s *shop) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		<-time.After(min(time.Second, time.Until(end)))
		for range sweepParts {
			s.Sweep()
		}
		s.Measure()
		synctest.Wait()
	}
}

func (s *shop) begin() {
	s.Start(0, s.epoch)
	s.Extend([]protocol.ShardEpoch{{Shard: 0, Epoch: s.epoch}}, s.cfg.Now().Add(10000*time.Hour))
}

// ask sends a command and gives the channel of its answer.
func (s *shop) ask(id, command string, m any, key uint64) chan protocol.Reply {
	payload := fmt.Appendf([]byte{byte(sharding.FormatJSON)}, `{%q:%v}`, command, m)
	return s.deliver(id, payload, protocol.Command{Seq: key})
}

func (s *shop) deliver(id string, payload []byte, command protocol.Command) chan protocol.Reply {
	s.mu.Lock()
	s.asks++
	n, answer := s.asks, make(chan protocol.Reply, 1)
	s.replies[n] = answer
	s.mu.Unlock()
	s.Deliver(0, s.epoch, &protocol.Deliver{Mode: protocol.Ask, Ask: n, Entity: id, Payload: payload, Command: command})
	return answer
}

func (s *shop) AskEntity(ctx context.Context, _ sharding.TypeName, id string, payload []byte) ([]byte, error) {
	client, seq := sharding.CommandOf(ctx)
	select {
	case r := <-s.deliver(id, payload, protocol.Command{Client: client, Seq: seq}):
		if r.Status != protocol.StatusOK {
			return nil, errors.New(r.Status.String())
		}
		return r.Payload, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *shop) TellEntity(sharding.TypeName, string, []byte) error           { return nil }
func (s *shop) StartEntity(context.Context, sharding.TypeName, string) error { return nil }

func (s *shop) want(answer chan protocol.Reply, status protocol.Status, text string) {
	s.t.Helper()
	select {
	case r := <-answer:
		assert.Equal(s.t, status, r.Status)
		assert.Contains(s.t, string(r.Payload), text)
	case <-time.After(patience):
		s.t.Fatal("no answer")
	}
}

func (s *shop) silent(answer chan protocol.Reply) {
	s.t.Helper()
	select {
	case r := <-answer:
		s.t.Fatalf("answered %s before it was durable: %q", r.Status, r.Payload)
	default:
	}
}

const patience = 30 * time.Second

// Nothing that an entity says leaves before all that it had seen is durable: no answer, no read, no first answer to a
// retry. The entity goes on with its next message meanwhile.
func TestNothingLeavesEarly(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
	d.set(true, nil)
	first := s.ask("a", "plus", 2, 7)
	second := s.ask("a", "plus", 3, 0)
	read := s.ask("a", "show", "{}", 0)
	retry := s.ask("a", "plus", 2, 7)
	refused := s.ask("a", "plus", 13, 0)
	other := s.ask("b", "show", "{}", 0)
	s.want(other, protocol.StatusOK, "0")
	require.Eventually(t, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.log.end == 3
	}, patience, time.Millisecond, "the second message begins before the first is durable")
	for _, answer := range []chan protocol.Reply{first, second, read, retry, refused} {
		s.silent(answer)
	}
	d.sync(t)
	s.want(first, protocol.StatusOK, "3")
	s.want(second, protocol.StatusOK, "6")
	s.want(read, protocol.StatusOK, "6")
	s.want(retry, protocol.StatusOK, "3")
	s.want(refused, protocol.StatusFailed, errOdd.Text+"\x00odd")
}

// If records are lost, nobody is told that they surely were not kept, and the entity goes on from what is durable.
func TestLostRecords(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
	d.set(true, nil)
	lost := s.ask("a", "plus", 2, 0)
	require.Eventually(t, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.log.end == 2
	}, patience, time.Millisecond)
	d.lose()
	s.want(lost, protocol.StatusUnknown, "may be lost")
	d.set(false, nil)
	require.Eventually(t, func() bool {
		answer := s.ask("a", "show", "{}", 0)
		select {
		case r := <-answer:
			return r.Status == protocol.StatusOK && string(r.Payload[1:]) == "1"
		case <-time.After(50 * time.Millisecond): // it came while the shard was made anew
			return false
		}
	}, patience, time.Millisecond)
}

// A store that takes nothing refuses changes by cause, and undoes them; reads go on.
func TestStoreTakesNothing(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
	d.set(false, fmt.Errorf("%w: the disk is full", journal.ErrUnavailable))
	s.want(s.ask("a", "plus", 2, 0), protocol.StatusUnavailable, "the disk is full")
	s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "1")
	d.set(false, nil)
	s.want(s.ask("a", "plus", 2, 0), protocol.StatusOK, "3")
}

// An entity whose state is damaged answers with an error that nobody is told to try again; others go on.
func TestDamagedEntity(t *testing.T) {
	s := newShop(t, &disk{Memory: journal.NewMemory(), damaged: "a"})
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusFailed, "is damaged: a cannot be read")
	s.want(s.ask("b", "plus", 1, 0), protocol.StatusOK, "1")
}

// An error or a panic keeps nothing.
func TestFailedMessagesKeepNothing(t *testing.T) {
	s := newShop(t, nil)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
	s.want(s.ask("a", "plus", 13, 0), protocol.StatusFailed, "odd")
	s.want(s.ask("a", "plus", 666, 0), protocol.StatusFailed, "panicked")
	s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "1")
}

// A shard that leaves is empty for its next owner only once all of it is durable; and the next one finds everything.
func TestHandoffWaitsForTheDisk(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	d.set(true, nil)
	answer := s.ask("a", "plus", 5, 0)
	require.Eventually(t, func() bool { return s.Live() == 1 }, patience, time.Millisecond)
	s.Stop(0, s.epoch)
	require.Eventually(t, func() bool { return s.Live() == 0 }, patience, time.Millisecond)
	select {
	case <-s.stopped:
		t.Fatal("the shard was given away before its state was durable")
	default:
	}
	d.sync(t)
	s.want(answer, protocol.StatusOK, "5")
	<-s.stopped
	d.set(false, nil)
	s.epoch++
	s.begin()
	s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "5")
}

// A store shows a commit before it reports it. A handoff between the two must not discard what waits for the report.
func TestHandoffBetweenACommitAndItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		d.set(true, nil)
		answer := s.ask("a", "plus", 5, 0)
		synctest.Wait()
		d.mu.Lock()
		d.log.durable = d.log.end
		d.mu.Unlock()

		s.HandOff(0, s.epoch)
		synctest.Wait()
		s.silent(answer)
		d.sync(t)
		s.want(answer, protocol.StatusOK, "5")
		<-s.stopped
	})
}

// An alarm comes to an entity that is in memory, to one that is not, and to one whose shard has come to another node.
// What was sent arrives, once.
func TestEntitiesActByThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		alarm := func(id string, after time.Duration) {
			s.want(
				s.ask(id, "later", fmt.Sprintf("%q", time.Now().Add(after).Format(time.RFC3339Nano)), 0),
				protocol.StatusOK,
				"{}",
			)
		}
		reaches := func(id string, want int) {
			require.Eventually(t, func() bool {
				r := <-s.ask(id, "show", "{}", 0)
				return string(r.Payload[1:]) == fmt.Sprint(want)
			}, patience, time.Millisecond, "%s reaches %d", id, want)
		}
		alarm("a", 20*time.Millisecond)
		reaches("a", 100)
		s.want(s.ask("b", "forward", `"c"`, 0), protocol.StatusOK, "{}")
		reaches("c", 7)

		alarm("d", 300*time.Millisecond)
		s.Stop(0, s.epoch)
		<-s.stopped
		s.epoch++
		s.begin()
		require.Eventually(
			t,
			func() bool { s.Sweep(); return s.Live() > 0 },
			patience,
			time.Millisecond,
			"nobody has sent d a message",
		)
		reaches("d", 100)
		reaches("c", 7)
	})
}

// restart has the shard come back, as on another node.
func (s *shop) restart() {
	s.Stop(0, s.epoch)
	<-s.stopped
	s.epoch++
	s.begin()
}

// The index of a shard has one time for each entity, however often that changes and whoever has changed it.
func TestOneTimeAnEntity(t *testing.T) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	for i := range 3 {
		at := time.Now().Add(time.Duration(i+1) * time.Hour).Format(time.RFC3339Nano)
		s.want(s.ask("a", "later", fmt.Sprintf("%q", at), 0), protocol.StatusOK, "{}")
		rows, err := d.log.Rows(t.Context(), 0, "", nil, 0)
		require.NoError(t, err)
		assert.Len(t, rows, 1)
		s.restart()
	}
}
