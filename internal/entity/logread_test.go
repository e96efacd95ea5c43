package entity

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// diaryKind appends n with "plus", trims up to -n if that is negative, and deletes the entity if it is 0.
var diaryKind = durable.New("diary", durable.Options[total]{},
	durable.On(plus, func(_ *total, t *durable.Turn, n int) (int, error) {
		switch {
		case n > 0:
			t.Append(n)
		case n < 0:
			t.Trim(uint64(-n))
		default:
			t.Delete()
		}
		return n, nil
	}),
	durable.On(hang, func(_ *total, t *durable.Turn, _ durable.None) (int, error) {
		<-t.Done()
		return 0, nil
	}),
)

func (s *shop) write(values ...int) {
	for _, n := range values {
		s.want(s.ask("a", "plus", n, 0), protocol.StatusOK, "")
	}
}

func (s *shop) askLog(q keeper.LogQuery) chan protocol.Reply {
	q.WithMarks = true
	return s.deliver("a", keeper.EncodeLog(q), protocol.Command{})
}

func (s *shop) page(answer chan protocol.Reply) keeper.LogPage {
	s.t.Helper()
	select {
	case r := <-answer:
		p, err := keeper.DecodeLog[keeper.LogPage](r.Payload)
		require.NoError(s.t, err, "%s", r.Payload)
		return p
	case <-time.After(2 * time.Second):
		s.t.Fatal("no page")
		return keeper.LogPage{}
	}
}

func TestLogIsReadableWhileACommandHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShopOf(t, diaryKind, journal.NewMemory(), 1)
		s.write(7)
		s.want(s.ask("a", "plus", 8, 5), protocol.StatusOK, "")
		s.write(9, -1)
		queries := []keeper.LogQuery{{}, {After: 3}, {Seq: 5}, {Backward: true, Limit: 1}, {After: 2, NoWait: true}}
		var want []keeper.LogPage
		for _, q := range queries {
			want = append(want, s.page(s.askLog(q)))
		}
		s.ask("a", "hang", "{}", 0)
		began := time.Now()
		for i, q := range queries {
			assert.Equal(t, want[i], s.page(s.askLog(q)), "%+v", q)
		}
		s.want(s.askLog(keeper.LogQuery{Seq: 6}), protocol.StatusFailed, keeper.CodeNoCommand)
		assert.Less(t, time.Since(began), time.Second, "only the first read waits")
	})
}

func TestLogBehindAHangShowsOnlyWhatIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShopOf(t, diaryKind, d, 1)
		s.write(1)
		d.set(true, nil)
		s.ask("a", "plus", 2, 0)
		s.ask("a", "hang", "{}", 0)
		answer := s.askLog(keeper.LogQuery{})
		<-time.After(2 * time.Second)
		s.silent(answer)
		d.sync(t)
		assert.Len(t, s.page(answer).Entries, 2)
	})
}

// A region lends the entity's ID only until its next step.
func TestDelayedLogReadKeepsItsEntity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShopOf(t, diaryKind, journal.NewMemory(), 1)
		s.write(7)
		s.ask("a", "hang", "{}", 0)
		id := []byte("a")
		answer := s.deliver(unsafe.String(&id[0], 1), keeper.EncodeLog(keeper.LogQuery{}), protocol.Command{})
		id[0] = 'b'
		assert.Len(t, s.page(answer).Entries, 1)
	})
}

// eagerStore shows a record to readers before Append has returned, and commits none after hold is set.
type eagerStore struct {
	*journal.Memory
	hold    atomic.Bool
	durable atomic.Uint64
}

type eagerLog struct {
	journal.Log
	store *eagerStore
}

func (e *eagerStore) Open(
	ctx context.Context, p journal.Place, epoch sharding.Epoch, _ func(journal.Position, error),
) (journal.Log, error) {
	log, err := e.Memory.Open(ctx, p, epoch, func(journal.Position, error) {})
	return eagerLog{log, e}, err
}

func (l eagerLog) Durable() journal.Position { return journal.Position(l.store.durable.Load()) }

func (l eagerLog) Append(rows []journal.Row) (journal.Position, error) {
	at, err := l.Log.Append(rows)
	if l.store.hold.Load() {
		<-time.After(time.Second)
	} else {
		l.store.durable.Store(uint64(at))
	}
	return at, err
}

func TestLogHidesARecordWhoseAppendHasNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &eagerStore{Memory: journal.NewMemory()}
		s := newShopOf(t, diaryKind, store, 1)
		s.write(1)
		store.hold.Store(true)
		s.ask("a", "plus", 2, 0)
		answer := s.askLog(keeper.LogQuery{})
		<-time.After(2 * time.Second)
		s.silent(answer)
	})
}
