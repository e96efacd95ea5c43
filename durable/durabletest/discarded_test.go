package durabletest_test

import (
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
	s := durabletest.New(t, durable.New("count", durable.Options[count]{},
		durable.On(add, func(c *count, _ *durable.Turn, n int) (any, error) { c.N += n; return *c, nil }),
		durable.On(start, func(_ *count, t *durable.Turn, _ int) (int, error) {
			add.At(t, t.Now().Add(time.Second), 1)
			return 0, add.Tell(t, ref, 100)
		})))
	_, err := start.Ask(t.Context(), s, ref, 0)
	require.NoError(t, err)
	s.Advance(time.Minute)
	assert.Equal(t, count{101}, durabletest.State(s, ref))
}
