package durabletest_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// A command that wants what its kind has no part for is an error at once, and changes nothing: else the entity would
// wait for ever for what nobody does, or lose an answer.
func TestMissingParts(t *testing.T) {
	type box struct{ N int }
	boxes := durable.Type[box]("box")
	do := durable.Command[box, string, int]{Name: "do"}
	number := durable.Command[box, int, int]{Name: "number"}
	effect := durable.Effect[int, int]{Name: "print"}
	answer := durable.Command[box, durable.Result[int], durable.None]{Name: "printed"}
	other := durable.Command[box, durable.Result[int], durable.None]{Name: "number"} // the kind has it with an int
	taken := durable.Command[box, durable.Result[int], durable.None]{Name: "taken"}
	s := durabletest.New(t, durable.New("box", durable.Options[box]{},
		durable.On(number, func(_ *box, _ *durable.Turn, n int) (int, error) { return n, nil }),
		durable.On(taken, func(*box, *durable.Turn, durable.Result[int]) (durable.None, error) {
			return durable.None{}, nil
		}),
		durable.On(do, func(b *box, t *durable.Turn, what string) (int, error) {
			b.N++
			switch what {
			case "effect", "kept":
				effect.Start(t, 1, nil)
			case "answer":
				number.Send(t, boxes.Ref("b"), 1, answer)
			case "other":
				number.Send(t, boxes.Ref("b"), 1, other)
			case "alarm":
				durable.Command[box, int, int]{Name: "wake"}.At(t, t.Now().Add(time.Hour), 1)
			case "answer as alarm":
				taken.At(t, t.Now().Add(time.Hour), durable.Result[int]{})
			}
			if what == "kept" {
				return 0, durable.Keep(errors.New("kept"))
			}
			return b.N, nil
		})))
	for what, want := range map[string]string{
		"answer as alarm": `the command "taken" takes an answer, so an alarm cannot run it: use another command`,

		"effect": `the kind box has no effect "print": add durable.Outside`,
		"kept":   `the kind box has no effect "print": add durable.Outside`,
		"answer": `the kind box has no command "printed" that takes an answer: add durable.On`,
		"other":  `the kind box has no command "number" that takes an answer: add durable.On`,
		"alarm":  `the kind box has no command "wake" for an alarm: add durable.Internal`,
	} {
		_, err := do.Ask(t.Context(), s, boxes.Ref("a"), what)
		require.EqualError(t, err, want, what)
	}
	assert.Zero(t, durabletest.State(s, boxes.Ref("a")))
	assert.Zero(t, s.Rows("box", "a"))
}
