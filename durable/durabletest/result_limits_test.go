package durabletest_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// A reply is not bound by the limits of messages, even when it arrives as the Result of a Send.
func TestLongReplyArrivesAsResult(t *testing.T) {
	boxes := durable.Type[int]("box")
	start := durable.Command[int, int, int]{Name: "start"}
	list := durable.Command[int, int, []int]{Name: "list"}
	listed := durable.Command[int, durable.Result[[]int], int]{Name: "listed"}
	s := durabletest.New(t, durable.New("box", durable.Options[int]{},
		durable.On(list, func(_ *int, _ *durable.Turn, n int) ([]int, error) { return make([]int, n), nil }),
		durable.On(listed, func(n *int, _ *durable.Turn, r durable.Result[[]int]) (int, error) {
			*n = len(r.Value)
			return 0, nil
		}),
		durable.On(start, func(_ *int, t *durable.Turn, n int) (int, error) {
			list.Send(t, boxes.Ref("b"), n, listed)
			return 0, nil
		})))
	_, err := start.Ask(t.Context(), s, boxes.Ref("a"), 140_000)
	require.NoError(t, err)
	assert.Equal(t, 140_000, durabletest.State(s, boxes.Ref("a")))
}
