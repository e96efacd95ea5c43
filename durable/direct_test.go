package durable

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

type loggingContext struct {
	sharding.Context
	log *slog.Logger
}

func (loggingContext) Type() sharding.TypeName                 { return "notes" }
func (loggingContext) ID() string                              { return "a" }
func (loggingContext) Epoch() sharding.Epoch                   { return 1 }
func (loggingContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }
func (loggingContext) IsAsk() bool                             { return true }
func (c loggingContext) Logger() *slog.Logger                  { return c.log }

// A kind gains its first event, and an older command still changes the state directly.
func TestDirectChangeOfAnEventSourcedKindIsPersisted(t *testing.T) {
	type notes struct{ Views, Notes int }
	noted := Event[notes, int]{Name: "noted"}
	k, err := newKind("notes", Options[notes]{}, []Part[notes]{
		Apply(noted, func(s *notes, n int) { s.Notes += n }),
		On(Command[notes, None, None]{Name: "note"}, func(_ *notes, t *Turn, _ None) (None, error) {
			noted.Emit(t, 1)
			return None{}, nil
		}),
		On(Command[notes, None, None]{Name: "view"}, func(s *notes, _ *Turn, _ None) (None, error) {
			s.Views++
			return None{}, nil
		}),
	})
	require.NoError(t, err)
	var log bytes.Buffer
	ctx := loggingContext{log: slog.New(slog.NewTextHandler(&log, nil))}
	var table keeper.Table
	load := func() *entity {
		rows, err := table.Rows(nil, 0)
		require.NoError(t, err)
		e := &entity{kind: k}
		require.NoError(t, e.Restore(ctx, rows, table.Rows))
		return e
	}
	for range 3 * alwaysChecked {
		for _, name := range []string{"view", "note"} {
			payload, err := encodeMessage(name, None{})
			require.NoError(t, err)
			out := load().Handle(sharding.Incoming{Context: ctx, Now: time.Unix(1, 0), Payload: payload})
			require.NoError(t, out.Err)
			for _, r := range out.Rows {
				table.Write(r)
			}
		}
	}
	assert.Equal(t, notes{3 * alwaysChecked, 3 * alwaysChecked}, *load().state.(*notes))
	assert.Equal(t, 1, strings.Count(log.String(), "changes the state without an event"))
	assert.Contains(t, log.String(), "command=view")
}

func TestDirectChangeByAnInternalCommandIsPersisted(t *testing.T) {
	type notes struct{ Views, Notes int }
	view := Command[notes, None, None]{Name: "view"}
	k, err := newKind("notes", Options[notes]{}, []Part[notes]{
		Apply(Event[notes, int]{Name: "noted"}, func(s *notes, n int) { s.Notes += n }),
		On(Command[notes, None, None]{Name: "plan"}, func(_ *notes, t *Turn, _ None) (None, error) {
			view.At(t, time.Unix(2, 0), None{})
			return None{}, nil
		}),
		Internal(view, func(s *notes, _ *Turn, _ None) (None, error) {
			s.Views++
			return None{}, nil
		}),
	})
	require.NoError(t, err)
	ctx := loggingContext{log: slog.New(slog.DiscardHandler)}
	var table keeper.Table
	load := func() *entity {
		rows, err := table.Rows(nil, 0)
		require.NoError(t, err)
		e := &entity{kind: k}
		require.NoError(t, e.Restore(ctx, rows, table.Rows))
		return e
	}
	plan, err := encodeMessage("plan", None{})
	require.NoError(t, err)
	for _, in := range []sharding.Incoming{{Now: time.Unix(1, 0), Payload: plan}, {Now: time.Unix(3, 0)}} {
		in.Context = ctx
		out := load().Handle(in)
		require.NoError(t, out.Err)
		for _, r := range out.Rows {
			table.Write(r)
		}
	}
	assert.Empty(t, load().alarms)
	assert.Equal(t, notes{Views: 1}, *load().state.(*notes))
}
