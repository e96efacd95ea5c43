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

// An effect's delay doubles, a longer wait that it asks for takes precedence, and a restart shortens neither.
func TestEffectChoosesItsBackoff(t *testing.T) {
	start, call := durable.Command[int, int, int]{Name: "start"}, durable.Effect[int, int]{Name: "call"}
	var s *durabletest.System
	var began time.Time
	var seconds []float64
	s = durabletest.New(t, durable.New("t", durable.Options[int]{},
		durable.Outside[int](call, func(ctx context.Context, _ string, _ int) (int, error) {
			seconds = append(seconds, s.Now().Sub(began).Seconds())
			boom := errors.New("boom")
			return 0, []error{boom, boom, durable.RetryAfter(10*time.Minute, "busy"), nil}[durable.Attempt(ctx)-1]
		}),
		durable.On(start, func(_ *int, t *durable.Turn, _ int) (int, error) {
			call.StartWith(t, 0, nil, durable.EffectOptions{RetryDelay: 2 * time.Second})
			return 0, nil
		})))
	began = s.Now()
	_, err := start.Ask(t.Context(), s, durable.Type[int]("t").Ref("a"), 0)
	require.NoError(t, err)
	s.Advance(time.Minute)
	s.Restart()
	s.Advance(time.Hour)
	assert.Equal(t, []float64{0, 2, 6, 606}, seconds)
}
