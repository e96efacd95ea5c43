package durabletest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// An alarm beyond the range of nanoseconds never rings, and one before 1970 rings at once.
func TestAlarmAtTheEndsOfTime(t *testing.T) {
	for year, rung := range map[int]int{1: 1, 1969: 1, 1970: 1, 2263: 0, 9999: 0, 100_000: 0} {
		s := durabletest.New(t, (&post{}).kind())
		do(t, s, setBell, "a", time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
		s.Away(time.Hour)
		s.Advance(100 * 365 * 24 * time.Hour)
		assert.Equal(t, rung, officeOf(s, "a").Rung, "year %d", year)
	}
}

// An alarm that panics is rolled back and backs off. The entity takes commands meanwhile, also after a restart.
func TestPanickingAlarm(t *testing.T) {
	p := &post{fail: func(string) error { panic("a bug") }}
	s := durabletest.New(quiet{t}, p.kind())
	do(t, s, setBell, "a", s.Now())
	s.Advance(3 * time.Second)
	assert.Equal(t, 5, p.runs["bell"])
	s.Restart()
	do(t, s, noBell, "a", durable.None{})
	s.Advance(time.Hour)
	assert.Equal(t, 6, p.runs["bell"])
	assert.Zero(t, officeOf(s, "a").Rung)
}

// quiet hides the stacks of expected panics.
type quiet struct{ testing.TB }

func (quiet) Logf(string, ...any) {}

// A handler that fails after Emit is rolled back. That neither ends its backoff nor repeats an effect.
func TestFailureAfterEmitBacksOff(t *testing.T) {
	type tally struct{ N int }
	type none = durable.None
	start := durable.Command[tally, none, none]{Name: "start"}
	done := durable.Command[tally, durable.Result[int], none]{Name: "done"}
	added := durable.Event[tally, int]{Name: "added"}
	effect := durable.Effect[int, int]{Name: "effect"}
	effects, answers, broken := 0, 0, errors.New("broken")
	s := durabletest.New(t, durable.New("tally", durable.Options[tally]{},
		durable.Apply(added, func(s *tally, n int) { s.N += n }),
		durable.On(start, func(_ *tally, t *durable.Turn, _ none) (none, error) {
			added.Emit(t, 1)
			effect.Start(t, 10, done)
			return none{}, nil
		}),
		durable.On(done, func(_ *tally, t *durable.Turn, r durable.Result[int]) (none, error) {
			answers++
			added.Emit(t, r.Value)
			return none{}, broken
		}),
		durable.Outside[tally](effect, func(_ context.Context, _ string, n int) (int, error) {
			effects++
			return n, nil
		})))
	ref := durable.Type[tally]("tally").Ref("a")
	_, err := start.Ask(t.Context(), s, ref, none{})
	require.NoError(t, err)
	s.Advance(3 * time.Second)
	assert.Equal(t, [2]int{1, 5}, [2]int{effects, answers})
	assert.Equal(t, 1, durabletest.State(s, ref).N)
	broken = nil
	s.Settle()
	assert.Equal(t, 11, durabletest.State(s, ref).N)
}

// An alarm whose changes are too large is parked: only its handler may refuse it.
func TestAlarmThatIsTooLargeIsParked(t *testing.T) {
	type blob struct{ Data []byte }
	type none = durable.None
	set := durable.Command[blob, none, none]{Name: "set"}
	grow := durable.Command[blob, none, none]{Name: "grow"}
	size := 9 << 20
	s := durabletest.New(t, durable.New("blob", durable.Options[blob]{},
		durable.On(set, func(_ *blob, t *durable.Turn, _ none) (none, error) {
			grow.At(t, t.Now(), none{})
			return none{}, nil
		}),
		durable.Internal(grow, func(b *blob, _ *durable.Turn, _ none) (none, error) {
			b.Data = make([]byte, size)
			return none{}, nil
		})))
	ref := durable.Type[blob]("blob").Ref("a")
	_, err := set.Ask(t.Context(), s, ref, none{})
	require.NoError(t, err)
	s.Advance(time.Millisecond)
	size = 3
	s.Advance(time.Second)
	assert.Len(t, durabletest.State(s, ref).Data, 3)
}

// Delete also removes an alarm that its own turn has set before.
func TestDeleteRemovesTheAlarmOfItsTurn(t *testing.T) {
	rung := 0
	s := durabletest.New(t, durable.New("office", durable.Options[office]{},
		durable.On(bell, func(_ *office, t *durable.Turn, _ durable.None) (durable.None, error) {
			rung++
			bell.At(t, t.Now().Add(time.Minute), durable.None{})
			t.Delete()
			return durable.None{}, nil
		})))
	do(t, s, bell, "a", durable.None{})
	s.Advance(time.Hour)
	assert.Equal(t, 1, rung)
}
