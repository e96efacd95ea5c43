package durable

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// ownContext is the context of a runtime outside of Drover.
type ownContext struct{ sharding.Context }

func (ownContext) Type() sharding.TypeName                 { return "order" }
func (ownContext) ID() string                              { return "a" }
func (ownContext) Epoch() sharding.Epoch                   { return 1 }
func (ownContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

// A program that runs or wraps a Keeper may end an effect with an Error, and finds an Error in the outcome.
func TestKeeperTakesAndReportsAnError(t *testing.T) {
	charge := Effect[int, int]{Name: "charge"}
	k := New("order", Options[int]{},
		Outside[int](charge, func(context.Context, string, int) (int, error) { return 0, nil }),
		On(Command[int, int, int]{Name: "pay"}, func(_ *int, turn *Turn, n int) (int, error) {
			charge.Start(turn, n, nil)
			return 0, nil
		})).NewKeeper()
	ctx, now := ownContext{}, time.Unix(1, 0)
	require.NoError(t, k.Restore(ctx, nil, nil))
	out := k.Handle(sharding.Incoming{Context: ctx, Now: now, Payload: []byte("\x01" + `{"pay":1}`)})
	require.Len(t, out.Start, 1)

	no := &Error{Code: "declined", Text: "the card has expired"}
	ended := &sharding.Ended{Number: out.Start[0].Number, Err: fmt.Errorf("wrapped: %w", no)}
	out = k.Handle(sharding.Incoming{Context: ctx, Now: now, Ended: ended})
	_, open := k.Due()
	require.False(t, open, "a refused effect is not retried")
	require.ErrorIs(t, out.Failed.Err, no)
}
