package serve

import (
	"context"
	"log/slog"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// The state of a result has the changes of the turns that commit, and the fields that the program does not know.
func TestBatchRollsBackOnlyTheTurnsThatFail(t *testing.T) {
	type counter struct{ N int }
	add := func(n int, err error) program.Handler {
		return program.Handler{Run: func(_ context.Context, _ *program.Work, state any, _ []byte) ([]byte, error) {
			state.(*counter).N += n
			return nil, err
		}}
	}
	no := wire.NewRefusal("no", "never")
	served, err := New(&program.Kind{
		States: evolve.Chain{Version: 1, Type: reflect.TypeFor[counter]()},
		Commands: map[string]program.Handler{
			"ok": add(1, nil), "fail": add(10, assert.AnError), "refuse": add(100, no),
			"keep": add(1000, wire.KeepChanges(no)),
		},
	})
	require.NoError(t, err)
	e := &contract.Entity{ID: "a", Version: 1, State: []byte(`{"N":0,"Newer":true}`)}
	for _, name := range []string{"ok", "fail", "refuse", "keep", "unknown", "ok"} {
		e.Turns = append(e.Turns, contract.Turn{Command: name})
	}
	r, _ := served.Turns(t.Context(), slog.New(slog.DiscardHandler), "t", e, contract.MaxBody)
	require.Len(t, r.Turns, 6)
	assert.JSONEq(t, `{"N":1002,"Newer":true}`, string(r.State))
	assert.NotNil(t, r.Turns[1].Failed)
	assert.Equal(t, contract.Outcome{Refused: (*contract.Refusal)(no)}, r.Turns[2])
	assert.Equal(t, contract.Outcome{Refused: (*contract.Refusal)(no), Keep: true}, r.Turns[3])
	assert.NotNil(t, r.Turns[4].Bad)

	e.Version = 2
	r, _ = served.Turns(t.Context(), slog.New(slog.DiscardHandler), "t", e, contract.MaxBody)
	assert.NotNil(t, r.Turns[0].Failed, "the state is too new")
	assert.Nil(t, r.State)
}
