package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

func TestEffectOptionsAndAlarmsForItems(t *testing.T) {
	type log = []string
	ref := durable.Type[log]("log").Ref("a")
	start := durable.Command[log, durable.EffectOptions, int]{Name: "start"}
	cancel := durable.Command[log, string, int]{Name: "cancel"}
	done := durable.Command[log, durable.Result[int], int]{Name: "done"}
	fail := durable.Effect[string, int]{Name: "fail"}
	var attempts []int
	s := durabletest.New(t, durable.New("log", durable.Options[log]{},
		durable.Outside[log](fail, func(ctx context.Context, _, id string) (int, error) {
			if id == "limited" {
				deadline, _ := ctx.Deadline()
				assert.Greater(t, time.Until(deadline), time.Minute)
				if attempts = append(attempts, durable.Attempt(ctx)); len(attempts) == 2 {
					return 0, contract.NotRun(errors.New("down"))
				}
			}
			return 0, errors.New("boom")
		}),
		durable.On(start, func(_ *log, t *durable.Turn, o durable.EffectOptions) (int, error) {
			o.Context = o.ID
			fail.StartWith(t, o.ID, done, o)
			cancel.AtFor(t, o.ID, t.Now().Add(time.Minute), o.ID)
			return 0, nil
		}),
		durable.On(cancel, func(_ *log, t *durable.Turn, id string) (int, error) { t.CancelEffect(id); return 0, nil }),
		durable.On(done, func(l *log, t *durable.Turn, r durable.Result[int]) (int, error) {
			var id string
			err := t.AnswerContext(&id)
			*l = append(*l, fmt.Sprint(id, " ", r.Refused.Code))
			return 0, err
		})))
	for _, o := range []durable.EffectOptions{{ID: "x"}, {ID: "y"}, {ID: "limited", Attempts: 3, Timeout: time.Hour}} {
		_, err := start.Ask(t.Context(), s, ref, o)
		require.NoError(t, err)
	}
	_, err := start.Ask(t.Context(), s, ref, durable.EffectOptions{Attempts: -1})
	require.ErrorContains(t, err, "attempts")
	s.Advance(2 * time.Minute)
	assert.Equal(t, log{"limited gave-up", "x cancelled", "y cancelled"}, durabletest.State(s, ref))
	assert.Equal(t, []int{1, 2, 2, 3}, attempts)
}

func TestRemovedEffectUsesUpItsAttempts(t *testing.T) {
	ref := durable.Type[string]("order").Ref("a")
	start := durable.Command[string, durable.None, int]{Name: "start"}
	done := durable.Command[string, durable.Result[int], int]{Name: "done"}
	charge := durable.Effect[int, int]{Name: "charge"}
	onDone := durable.On(done, func(code *string, _ *durable.Turn, r durable.Result[int]) (int, error) {
		*code = r.Refused.Code
		return 0, nil
	})
	s := durabletest.New(t, durable.New("order", durable.Options[string]{}, onDone,
		durable.Outside[string](charge, func(context.Context, string, int) (int, error) {
			return 0, contract.NotRun(errors.New("down"))
		}),
		durable.On(start, func(_ *string, t *durable.Turn, _ durable.None) (int, error) {
			charge.StartWith(t, 1, done, durable.EffectOptions{Attempts: 3})
			return 0, nil
		})))
	_, err := start.Ask(t.Context(), s, ref, durable.None{})
	require.NoError(t, err)
	s.Host("order", durable.New("order", durable.Options[string]{}, onDone,
		durable.On(start, func(*string, *durable.Turn, durable.None) (int, error) { return 0, nil })))
	s.Advance(time.Minute)
	assert.Equal(t, "gave-up", durabletest.State(s, ref))
}
