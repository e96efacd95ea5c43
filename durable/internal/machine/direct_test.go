package machine_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

type loggingContext struct {
	sharding.Context
	log *slog.Logger
}

func (loggingContext) Type() sharding.TypeName { return "notes" }

func (loggingContext) ID() string { return "a" }

func (loggingContext) Epoch() sharding.Epoch { return 1 }

func (loggingContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

func (loggingContext) IsAsk() bool { return true }

func (c loggingContext) Logger() *slog.Logger { return c.log }

// storedEntity is an entity that is loaded from its rows for each message, so only what it persists survives.
type storedEntity struct {
	t     *testing.T
	kind  sharding.Kind
	ctx   loggingContext
	table keeper.Table
}

type tableHost struct {
	*keeper.Table
	keeper.Defaults
}

func (tableHost) Panicked(value any, _ []byte) { panic(value) }

func (s *storedEntity) load() *machine.Entity {
	e := s.kind.NewKeeper().(*machine.Entity)
	require.NoError(s.t, e.Load(s.ctx, tableHost{Table: &s.table}))
	require.NoError(s.t, e.Unreadable())
	return e
}

func (s *storedEntity) handle(now time.Time, payload []byte) {
	out := s.load().Handle(sharding.Incoming{Context: s.ctx, Now: now, Payload: payload})
	require.NoError(s.t, out.Err)
	for _, r := range out.Rows {
		s.table.Write(r)
	}
}

// A kind gains its first event, and an older command still changes the state directly.
func TestDirectChangeOfAnEventSourcedKindIsPersisted(t *testing.T) {
	type notes struct{ Views, Notes int }
	noted := durable.Event[notes, int]{Name: "noted"}
	k := durable.New("notes", durable.Options[notes]{},
		durable.Apply(noted, func(s *notes, n int) { s.Notes += n }),
		durable.On(durable.Command[notes, durable.None, durable.None]{Name: "note"},
			func(_ *notes, t *durable.Turn, _ durable.None) (durable.None, error) {
				noted.Emit(t, 1)
				return durable.None{}, nil
			}),
		durable.On(durable.Command[notes, durable.None, durable.None]{Name: "view"},
			func(s *notes, _ *durable.Turn, _ durable.None) (durable.None, error) {
				s.Views++
				return durable.None{}, nil
			}),
	)
	var log bytes.Buffer
	ctx := loggingContext{log: slog.New(slog.NewTextHandler(&log, nil))}
	stored := &storedEntity{t: t, kind: k, ctx: ctx}
	for range 3 * machine.AlwaysChecked {
		for _, name := range []string{"view", "note"} {
			payload, err := wire.EncodeCommand(name, durable.None{})
			require.NoError(t, err)
			stored.handle(time.Unix(1, 0), payload)
		}
	}
	assert.Equal(t, notes{3 * machine.AlwaysChecked, 3 * machine.AlwaysChecked}, *stored.load().LiveState().(*notes))
	assert.Equal(t, 1, strings.Count(log.String(), "changes the state without an event"))
	assert.Contains(t, log.String(), "command=view")
}

func TestDirectChangeByAnInternalCommandIsPersisted(t *testing.T) {
	type notes struct{ Views, Notes int }
	view := durable.Command[notes, durable.None, durable.None]{Name: "view"}
	k := durable.New("notes", durable.Options[notes]{},
		durable.Apply(durable.Event[notes, int]{Name: "noted"}, func(s *notes, n int) { s.Notes += n }),
		durable.On(durable.Command[notes, durable.None, durable.None]{Name: "plan"},
			func(_ *notes, t *durable.Turn, _ durable.None) (durable.None, error) {
				view.At(t, time.Unix(2, 0), durable.None{})
				return durable.None{}, nil
			}),
		durable.Internal(view, func(s *notes, _ *durable.Turn, _ durable.None) (durable.None, error) {
			s.Views++
			return durable.None{}, nil
		}),
	)
	ctx := loggingContext{log: slog.New(slog.DiscardHandler)}
	stored := &storedEntity{t: t, kind: k, ctx: ctx}
	plan, err := wire.EncodeCommand("plan", durable.None{})
	require.NoError(t, err)
	stored.handle(time.Unix(1, 0), plan)
	stored.handle(time.Unix(3, 0), nil)
	assert.Empty(t, stored.load().Alarms())
	assert.Equal(t, notes{Views: 1}, *stored.load().LiveState().(*notes))
}

// A command that changes the state directly only once, after many runs, loses nothing either.
func TestRareDirectChangeIsPersisted(t *testing.T) {
	noted := durable.Event[tallyState, int]{Name: "noted"}
	for _, direct := range []int{17, 50, 99} {
		k := durable.New("t", durable.Options[tallyState]{},
			durable.Apply(noted, func(s *tallyState, n int) { s.N += n }),
			durable.On(durable.Command[tallyState, int, int]{Name: "note"},
				func(s *tallyState, t *durable.Turn, run int) (int, error) {
					if run == direct {
						s.N++
					} else {
						noted.Emit(t, 1)
					}
					return 0, nil
				}))
		var log bytes.Buffer
		stored := &storedEntity{t: t, kind: k, ctx: loggingContext{log: slog.New(slog.NewTextHandler(&log, nil))}}
		live := stored.load()
		for run := 1; run <= direct; run++ {
			require.Empty(t, log.String())
			payload := wire.JSONCommand("note", fmt.Append(nil, run))
			out := live.Handle(sharding.Incoming{Context: stored.ctx, Now: time.Unix(1, 0), Payload: payload})
			require.NoError(t, out.Err)
			for _, r := range out.Rows {
				stored.table.Write(r)
			}
		}
		assert.Equal(t, tallyState{direct}, *stored.load().LiveState().(*tallyState))
	}
}
