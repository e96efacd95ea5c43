package durabletest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

func TestKeepOfAnotherEntityDoesNotKeepTheCallersChanges(t *testing.T) {
	counters := durable.Type[int]("counter")
	count := durable.Command[int, string, durable.None]{Name: "count"}
	s := durabletest.New(t, durable.New("counter", durable.Options[int]{},
		durable.On(count, func(n *int, turn *durable.Turn, next string) (durable.None, error) {
			if *n++; next == "" {
				return durable.None{}, durable.Keep(errors.New("wrong PIN"))
			}
			return count.Ask(turn, turn, counters.Ref(next), "")
		})))
	_, err := count.Ask(t.Context(), s, counters.Ref("a"), "b")
	require.ErrorContains(t, err, "wrong PIN")
	assert.Equal(t, 0, durabletest.State(s, counters.Ref("a")))
	assert.Equal(t, 1, durabletest.State(s, counters.Ref("b")))
}

func TestKeptRefusalHasItsCodeInRetriesAndAnswers(t *testing.T) {
	type account struct {
		Wrong int
		Codes []string
	}
	accounts := durable.Type[account]("account")
	enter := durable.Command[account, string, int]{Name: "enter"}
	send := durable.Command[account, string, int]{Name: "send"}
	answered := durable.Command[account, durable.Result[int], int]{Name: "answered"}
	sender, receiver := accounts.Ref("a"), accounts.Ref("b")
	kind := durable.New("account", durable.Options[account]{},
		durable.On(enter, func(a *account, _ *durable.Turn, code string) (int, error) {
			a.Wrong++
			return 0, durable.Keep(&durable.Error{Code: code, Text: "wrong PIN"})
		}),
		durable.On(send, func(_ *account, turn *durable.Turn, code string) (int, error) {
			enter.Send(turn, receiver, code, answered)
			return 0, nil
		}),
		durable.On(answered, func(a *account, _ *durable.Turn, r durable.Result[int]) (int, error) {
			a.Codes = append(a.Codes, r.Refused.Code)
			return 0, nil
		}))
	durabletest.EveryFault(t, []sharding.Kind{kind}, func(t *testing.T, s *durabletest.System) {
		for range 2 {
			_, err := enter.Ask(durable.WithKey(t.Context(), "key"), s, receiver, "pin")
			assert.Equal(t, &durable.Error{Code: "pin", Text: "wrong PIN"}, err)
		}
		for _, code := range []string{"pin", ""} {
			_, err := send.Ask(t.Context(), s, sender, code)
			require.NoError(t, err)
			s.Settle()
		}
		assert.ElementsMatch(t, []string{"pin", "failed"}, durabletest.State(s, sender).Codes)
		assert.Equal(t, 3, durabletest.State(s, receiver).Wrong)
	})
}

// An effect has no changes to keep, so Keep only wraps its refusal, and a wrapped refusal is final.
func TestKeptRefusalOfAnEffectIsFinal(t *testing.T) {
	charge := durable.Effect[int, int]{Name: "charge"}
	pay := durable.Command[string, int, int]{Name: "pay"}
	paid := durable.Command[string, durable.Result[int], int]{Name: "paid"}
	order, attempts := durable.Type[string]("order").Ref("a"), 0
	s := durabletest.New(t, durable.New("order", durable.Options[string]{},
		durable.On(pay, func(_ *string, turn *durable.Turn, cents int) (int, error) {
			charge.Start(turn, cents, paid)
			return 0, nil
		}),
		durable.Outside[string](charge, func(context.Context, string, int) (int, error) {
			attempts++
			return 0, durable.Keep(&durable.Error{Code: "declined", Text: "the card was declined"})
		}),
		durable.On(paid, func(code *string, _ *durable.Turn, r durable.Result[int]) (int, error) {
			*code = r.Refused.Code
			return 0, nil
		})))
	_, err := pay.Ask(t.Context(), s, order, 1)
	require.NoError(t, err)
	s.Settle()
	assert.Equal(t, "declined", durabletest.State(s, order))
	assert.Equal(t, 1, attempts)
}
