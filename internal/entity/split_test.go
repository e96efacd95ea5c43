package entity

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

var (
	firstChild = layout.Child{ID: 1, Count: 2}
	aliased    = layout.NewLayout(1, 2, "", func(sharding.ShardID) bool { return true })
	switched   = layout.NewLayout(1, 2, "", nil)
)

// splitShop plays the region and the leader for a split of shard 0.
type splitShop struct {
	*shop
	region     sync.Mutex // one goroutine at a time drives a runtime
	childEpoch sharding.Epoch
	steps      chan protocol.SplitStep
}

func newSplitter(t *testing.T, kind sharding.Kind, store journal.Store) *splitShop {
	s := &splitShop{shop: newShopOf(t, kind, store, 1), childEpoch: 1, steps: make(chan protocol.SplitStep, 1000)}
	s.cfg.Advance = func(step protocol.SplitStep) { s.steps <- step }
	s.setSystem(s)
	s.SetLayout(aliased)
	t.Cleanup(func() { s.Close(); <-time.After(time.Minute) })
	return s
}

// departing and staying return the nth ID of each half.
func departing(n int) string { return idIn(1, n) }
func staying(n int) string   { return idIn(0, n) }

func idIn(shard sharding.ShardID, n int) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint(n, "-", i); sharding.ShardOf(id, 2) == shard {
			return id
		}
	}
}

func (s *splitShop) send(id string, payload []byte, waiting protocol.Chain) chan protocol.Reply {
	s.mu.Lock()
	s.asks++
	d := &protocol.Deliver{Mode: protocol.Ask, Ask: s.asks, Entity: id, Payload: payload, Waiting: waiting}
	answer := make(chan protocol.Reply, 1)
	s.replies[d.Ask] = answer
	s.mu.Unlock()

	s.region.Lock()
	defer s.region.Unlock()
	shard := s.splits.layout.Load().ShardOf(id)
	s.Deliver(shard, []sharding.Epoch{s.epoch, s.childEpoch}[shard], d)
	return answer
}

func (s *splitShop) ask(id, command string, m any) chan protocol.Reply {
	return s.send(id, fmt.Appendf([]byte{byte(sharding.FormatJSON)}, `{%q:%v}`, command, m), "")
}

func (s *splitShop) AskEntity(ctx context.Context, _ sharding.TypeName, id string, payload []byte) ([]byte, error) {
	return (<-s.send(id, payload, durablehost.Waiting(ctx))).Payload, nil
}

func (s *splitShop) grantChild() {
	s.childEpoch++
	s.Start(1, s.childEpoch)
	s.Extend([]protocol.ShardEpoch{{Shard: 0, Epoch: s.epoch}, {Shard: 1, Epoch: s.childEpoch}},
		s.cfg.Now().Add(10000*time.Hour))
}

func (s *splitShop) tell(state protocol.SplitState) {
	s.region.Lock()
	defer s.region.Unlock()
	if state == protocol.SplitSwitched {
		s.SetLayout(switched)
	}
	s.Split(firstChild, s.childEpoch, state)
}

// await skips the requests that are repeated.
func (s *splitShop) await(to protocol.SplitState) {
	s.t.Helper()
	for limit := time.After(time.Minute); ; {
		select {
		case step := <-s.steps:
			if step.To == to {
				return
			}
		case <-limit:
			s.t.Fatalf("no request for the state %s", to)
		}
	}
}

func (s *splitShop) freeze() {
	s.t.Helper()
	s.grantChild()
	s.tell(protocol.SplitFilling)
	s.await(protocol.SplitSwitched)
}

func (s *splitShop) finish() {
	s.t.Helper()
	s.tell(protocol.SplitSwitched)
	s.await(protocol.SplitLive)
	s.tell(protocol.SplitLive)
	s.await(protocol.SplitCleaned)
	s.tell(protocol.SplitCleaned)
}

func (s *splitShop) stored(shard sharding.ShardID) (ids []string) {
	found, err := s.List(s.t.Context(), journal.Listing{First: shard, Limit: 1000})
	require.NoError(s.t, err)
	for _, e := range found {
		ids = append(ids, e.ID)
	}
	return ids
}

func TestFrozenMessagesGoToTheChild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, totalKind, journal.NewMemory())
		for _, id := range []string{departing(0), staying(0)} {
			s.want(s.ask(id, "plus", 1), protocol.StatusOK, "1")
			due := time.Now().Add(time.Minute).Format(`"` + time.RFC3339 + `"`)
			s.want(s.ask(id, "later", due), protocol.StatusOK, "")
		}
		ended := make(chan bool, 1)
		_, err := s.Subscribe(0, departing(0), func(end bool) { ended <- end })
		require.NoError(t, err)

		s.freeze()
		first, second := s.ask(departing(0), "plus", 2), s.ask(departing(0), "plus", 4)
		s.want(s.ask(staying(0), "plus", 2), protocol.StatusOK, "3")
		<-time.After(2 * time.Minute) // both alarms are due, and the log has not decided
		s.silent(first)
		s.finish()
		assert.True(t, <-ended)
		s.want(first, protocol.StatusOK, "103")
		s.want(second, protocol.StatusOK, "107")

		<-time.After(time.Hour)
		s.want(s.ask(departing(0), "show", "{}"), protocol.StatusOK, "107")
		s.want(s.ask(staying(0), "show", "{}"), protocol.StatusOK, "103")
		assert.Equal(t, []string{staying(0)}, s.stored(0))
		assert.Equal(t, []string{departing(0)}, s.stored(1))
	})
}

func TestAbortedAttemptLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, totalKind, journal.NewMemory())
		s.want(s.ask(departing(0), "plus", 1), protocol.StatusOK, "1")
		s.freeze()
		waiting := s.ask(departing(0), "plus", 1)
		s.tell(protocol.SplitNone)
		s.want(waiting, protocol.StatusOK, "2")

		// A row that only the child has, as after a deletion in the parent.
		stray := journal.Row{Entity: departing(1), Key: []byte("s"), Value: []byte{1}}
		require.NoError(t, s.shards.get(1).storage.With(t.Context(), func(l *shardlog.Handle) error {
			return l.Write(t.Context(), stray)
		}))
		s.freeze()
		s.finish()
		s.want(s.ask(departing(0), "show", "{}"), protocol.StatusOK, "2")
		assert.Equal(t, []string{departing(0)}, s.stored(1))
	})
}

func TestParentStaysFrozenWhenItRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, totalKind, journal.NewMemory())
		s.want(s.ask(departing(0), "plus", 1), protocol.StatusOK, "1")
		s.freeze()
		s.Runtime.restart(s.shards.get(0))
		waiting := s.ask(departing(0), "plus", 1)
		<-time.After(time.Second)
		s.silent(waiting)
		s.finish()
		s.want(waiting, protocol.StatusOK, "2")
	})
}

var (
	nap    = durable.Command[total, string, int]{Name: "nap"}
	sleepy = durable.New("total", durable.Options[total]{},
		durable.On(plus, func(s *total, _ *durable.Turn, n int) (int, error) { s.N += n; return s.N, nil }),
		durable.On(nap, func(s *total, t *durable.Turn, next string) (int, error) {
			<-time.After(time.Duration(s.N) * time.Millisecond)
			if next == "" {
				return 0, nil
			}
			return plus.Ask(t, t, totals.Ref(next), 5)
		}),
	)
)

func TestSlowHandlerOnlyDelaysASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, sleepy, journal.NewMemory())
		s.want(s.ask(departing(0), "plus", 5000), protocol.StatusOK, "5000")
		slow := s.ask(departing(0), "nap", `""`)
		s.grantChild()
		s.tell(protocol.SplitFilling)
		for range 10 {
			<-time.After(100 * time.Millisecond)
			began := time.Now()
			s.want(s.ask(departing(1), "plus", 1), protocol.StatusOK, "")
			assert.LessOrEqual(t, time.Since(began), 160*time.Millisecond)
		}
		s.await(protocol.SplitSwitched)
		s.want(slow, protocol.StatusOK, "0")
	})
}

func TestPausedEntityAnswersOneThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, sleepy, journal.NewMemory())
		s.want(s.ask(departing(0), "plus", 50), protocol.StatusOK, "50")
		asking, began := s.ask(departing(0), "nap", `"`+departing(1)+`"`), time.Now()
		synctest.Wait()
		s.freeze()
		assert.Less(t, time.Since(began), 100*time.Millisecond)
		s.want(asking, protocol.StatusOK, "5")
		s.finish()
		s.want(s.ask(departing(1), "plus", 1), protocol.StatusOK, "6")
	})
}

func TestBackupOfAnAliasDelaysTheFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, totalKind, journal.NewMemory())
		loan, err := s.Acquire(t.Context(), 1, shardlog.ForLog)
		require.NoError(t, err)
		from, has := loan.Rows()
		assert.Zero(t, from.Shard)
		assert.True(t, has(journal.Row{Entity: departing(0)}))
		assert.False(t, has(journal.Row{Entity: staying(0)}))

		s.grantChild()
		s.tell(protocol.SplitFilling)
		<-time.After(time.Second)
		assert.Empty(t, s.steps)
		loan.Close()
		s.await(protocol.SplitSwitched)
	})
}

// database is a store that all nodes share.
type database struct {
	*journal.Memory
	mu   sync.Mutex
	logs map[journal.Place]journal.Log
}

func (d *database) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, hear func(journal.Position, error),
) (journal.Log, error) {
	log, err := d.Memory.Open(ctx, p, e, hear)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logs[p] = log
	return log, err
}

func (d *database) logOf(p journal.Place) journal.Log {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.logs[p]
}

func (d *database) AllowSplits(context.Context) error { return nil }
func (d *database) NewSnapshot(context.Context) (journal.Snapshot, error) {
	return databaseView{d}, nil
}

func (d *database) OwnRow(ctx context.Context, p journal.Place, key []byte) ([]byte, error) {
	rows, err := d.logOf(p).Rows(ctx, 0, "", key, 1)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0].Value, err
}

type databaseView struct{ d *database }

func (databaseView) Pin(context.Context) error { return nil }
func (databaseView) Close()                    {}

func (v databaseView) Scan(
	ctx context.Context, p journal.Place, _ journal.Position, each func(journal.Row) error,
) error {
	return v.d.logOf(p).Scan(ctx, 0, each)
}

func TestChildThatTheDatabaseHasLostIsFilledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &database{Memory: journal.NewMemory(), logs: map[journal.Place]journal.Log{}}
		s := newSplitter(t, totalKind, d)
		s.want(s.ask(departing(0), "plus", 7), protocol.StatusOK, "7")
		s.freeze()
		s.tell(protocol.SplitSwitched)
		s.await(protocol.SplitLive)

		require.NoError(t, d.Drop(t.Context(), journal.Place{Type: "t", Shard: 1}))
		s.tell(protocol.SplitLive)
		<-time.After(time.Second)
		assert.Equal(t, []string{departing(0)}, s.stored(0), "the parent has the only copy")

		s.grantChild()
		s.want(s.ask(departing(0), "show", "{}"), protocol.StatusOK, "7")
		s.await(protocol.SplitCleaned)
		assert.Empty(t, s.stored(0))
	})
}
