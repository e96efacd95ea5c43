package entity

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// counted is a store that counts the rows that are read.
type counted struct {
	journal.Store
	rows atomic.Int64
}

type countedLog struct {
	journal.Log
	store *counted
}

func (c *counted) Open(ctx context.Context, p journal.Place, e sharding.Epoch, hear func(journal.Position, error)) (
	journal.Log, error,
) {
	l, err := c.Store.Open(ctx, p, e, hear)
	return countedLog{l, c}, err
}

func (l countedLog) Rows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	[]journal.Row, error,
) {
	rows, err := l.Log.Rows(ctx, after, entity, from, most)
	l.store.rows.Add(int64(len(rows)))
	return rows, err
}

var (
	noted     = durable.Event[total, string]{Name: "noted"}
	note      = durable.Command[total, string, int]{Name: "note"}
	notedKind = durable.New("total", durable.Options[total]{History: 1000},
		durable.Apply(noted, func(s *total, line string) { s.N += len(line) }),
		durable.On(note, func(s *total, t *durable.Turn, line string) (int, error) {
			noted.Emit(t, line)
			return s.N, nil
		}))
)

// A thousand events are kept and can be read. An entity that comes back into memory reads those alone that its state
// lacks.
func TestKeptHistoryIsNotLoaded(t *testing.T) {
	store := &counted{Store: journal.NewMemory()}
	s := newShopOf(t, notedKind, store, 1)
	line := strings.Repeat("x", 1000) // some sixteen of them are as much as a state has to be written for
	for i := range 1000 {
		s.want(s.ask("a", "note", fmt.Sprintf("%q", line), 0), protocol.StatusOK, fmt.Sprint((i+1)*1000))
	}
	s.restart()
	store.rows.Store(0)
	s.want(s.ask("a", "note", `"x"`, 0), protocol.StatusOK, "1000001")
	assert.Less(t, store.rows.Load(), int64(25))
	assert.Positive(t, store.rows.Load())
	store.rows.Store(0)
	s.want(s.ask("a", "history", `{"after":990}`, 0), protocol.StatusOK, `{"number":1001,`)
	assert.Equal(t, int64(11), store.rows.Load())
}

// A state that is too large is refused, and the entity goes on as it was.
func TestStateTooLarge(t *testing.T) {
	s := newShopOf(t, durable.New("total", durable.Options[string]{},
		durable.On(durable.Command[string, int, int]{Name: "grow"},
			func(s *string, _ *durable.Turn, n int) (int, error) {
				*s += strings.Repeat("x", n)
				return len(*s), nil
			})), nil, 1)
	s.want(s.ask("a", "grow", 1, 0), protocol.StatusOK, "1")
	s.want(s.ask("a", "grow", 64<<20, 0), protocol.StatusFailed,
		"the state of t/a would have 67108870 bytes, and an entity keeps at most 8388608: keep less, or divide it")
	s.want(s.ask("a", "grow", 1, 0), protocol.StatusOK, "2")
}

// So are the changes of one message, if they are too large together.
func TestMessageChangesTooMuch(t *testing.T) {
	s := newShopOf(t, durable.New("total", durable.Options[total]{},
		durable.Apply(noted, func(s *total, _ string) { s.N++ }),
		durable.On(durable.Command[total, int, int]{Name: "many"},
			func(s *total, t *durable.Turn, n int) (int, error) {
				for range n {
					noted.Emit(t, strings.Repeat("x", 1_000_000))
				}
				return s.N, nil
			})), nil, 1)
	s.want(s.ask("a", "many", 1, 0), protocol.StatusOK, "1")
	s.want(s.ask("a", "many", 20, 0), protocol.StatusFailed, "t/a stays as it was: too large: one message")
	s.want(s.ask("a", "many", 1, 0), protocol.StatusOK, "2")
}
