package durabletest_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// A reply that nobody receives cannot fail its command. This one is fine in JSON, but not in CBOR.
func TestDiscardedReplyCannotFail(t *testing.T) {
	type count struct{ N int }
	start := durable.Command[count, int, int]{Name: "start"}
	add := durable.Command[count, int, any]{Name: "add"}
	ref := durable.Type[count]("count").Ref("a")
	effect, attempts := durable.Effect[int, any]{Name: "effect"}, 0
	s := durabletest.New(t, durable.New("count", durable.Options[count]{},
		durable.Outside[count](effect, func(context.Context, string, int) (any, error) {
			attempts++
			return count{}, nil
		}),
		durable.On(add, func(c *count, _ *durable.Turn, n int) (any, error) { c.N += n; return *c, nil }),
		durable.On(start, func(_ *count, t *durable.Turn, _ int) (int, error) {
			add.At(t, t.Now().Add(time.Second), 1)
			add.Send(t, ref, 10, nil)
			effect.Start(t, 0, nil)
			return 0, add.Tell(t, ref, 100)
		})))
	_, err := start.Ask(t.Context(), s, ref, 0)
	require.NoError(t, err)
	s.Advance(time.Minute)
	assert.Equal(t, count{111}, durabletest.State(s, ref))
	assert.Equal(t, 1, attempts)
}
