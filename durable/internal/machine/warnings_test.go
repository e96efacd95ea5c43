package machine_test

import (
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

// loggedRig is a dataRig that keeps its log.
type loggedRig struct {
	dataRig
	log strings.Builder
}

func (r *loggedRig) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&r.log, nil)) }

func (r *loggedRig) send(payload []byte) {
	e := r.kind.NewKeeper().(*machine.Entity)
	require.NoError(r.t, e.Load(r, r))
	out := e.Handle(sharding.Incoming{Context: r, Now: r.now(), Payload: payload})
	require.NoError(r.t, out.Err)
	for _, row := range out.Rows {
		r.Write(row)
	}
}

func (r *loggedRig) run(command string) { r.send(wire.JSONCommand(command, []byte("1"))) }

func (r *loggedRig) warnings() int { return strings.Count(r.log.String(), "level=WARN") }

func settingKind[S any](to S) sharding.Kind {
	return durable.New("t", durable.Options[S]{},
		durable.On(durable.Command[S, int, int]{Name: "set"}, func(s *S, _ *durable.Turn, _ int) (int, error) {
			*s = to
			return 0, nil
		}))
}

func TestRenamedFieldOfAStateIsLoggedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		kind     sharding.Kind
		warnings int
	}{
		"renamed":     {settingKind(struct{ ID, Cents int }{}), 1},
		"added":       {settingKind(struct{ ID, Balance, Limit int }{}), 0},
		"rolled back": {settingKind(struct{ ID int }{}), 0},
		"other case":  {settingKind(struct{ ID, BALANCE int }{}), 0},
	} {
		r := &loggedRig{dataRig: dataRig{t: t, kind: settingKind(struct{ ID, Balance int }{1, 181})}}
		r.run("set")
		for range 2 {
			require.NoError(t, c.kind.NewKeeper().(*machine.Entity).Load(r, r))
		}
		if assert.Equal(t, c.warnings, r.warnings(), name) && c.warnings > 0 {
			assert.Contains(t, r.log.String(), "stored=Balance missing=Cents")
		}
	}
}

func TestLostSavedStatesAreLogged(t *testing.T) {
	remove := durable.On(durable.Command[tallyState, int, int]{Name: "delete"},
		func(_ *tallyState, t *durable.Turn, _ int) (int, error) {
			t.Delete()
			return 0, nil
		})
	for name, c := range map[string]struct {
		change func(*loggedRig)
		cause  string
	}{
		"deletion": {func(r *loggedRig) { r.run("delete") }, ""},
		"expiry":   {func(r *loggedRig) { r.elapsed += 2 * time.Hour; r.send(nil) }, ""},
		"purge": {func(r *loggedRig) {
			r.off, r.full = true, true
			r.send(keeper.EncodeData(keeper.FormatData, keeper.DataRequest{Op: keeper.Purge}))
		}, ""},
		"full disk":     {func(r *loggedRig) { r.full = true; r.run("delete") }, "disk is full"},
		"off, deletion": {func(r *loggedRig) { r.off = true; r.run("delete") }, "no history"},
		"off, expiry":   {func(r *loggedRig) { r.off, r.elapsed = true, 2*time.Hour; r.send(nil) }, "no history"},
	} {
		r := &loggedRig{dataRig: dataRig{t: t, kind: tallyKind(1, remove)}}
		r.run("add")
		r.run("add")
		c.change(r)
		assert.Equal(t, min(len(c.cause), 1), r.warnings(), name)
		assert.Contains(t, r.log.String(), c.cause, name)
	}
}

func TestLoweredHistoryIsLogged(t *testing.T) {
	noted := durable.Event[tallyState, int]{Name: "noted"}
	r := &loggedRig{dataRig: dataRig{t: t}}
	for _, c := range []struct{ history, warnings int }{{0, 0}, {5, 0}, {1000, 0}, {1000, 0}, {5, 1}} {
		r.kind = durable.New("t", durable.Options[tallyState]{History: c.history},
			durable.Apply(noted, func(s *tallyState, n int) { s.N += n }),
			durable.On(durable.Command[tallyState, int, int]{Name: "note"},
				func(_ *tallyState, t *durable.Turn, n int) (int, error) {
					for range 50 {
						noted.Emit(t, n)
					}
					return 0, nil
				}))
		for range 30 {
			r.run("note")
		}
		assert.Equal(t, c.warnings, r.warnings(), "History %d", c.history)
	}
}
