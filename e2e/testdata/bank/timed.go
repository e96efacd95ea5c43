//go:build timed

package main

import (
	"context"
	"strconv"
	"time"

	"github.com/droverhq/drover/durable"
)

// With this build tag, each transfer also sets an alarm, which starts an effect. Both are counted.

func init() {
	due := durable.Command[account, none, none]{Name: "due"}
	notify := durable.Effect[none, none]{Name: "notify"}
	notified := durable.Command[account, durable.Result[none], none]{Name: "notified"}
	afterTransfer = func(a *account, t *durable.Turn) {
		a.Open++
		due.AtFor(t, strconv.Itoa(a.Sent), t.Now().Add(time.Duration(a.Sent%5)*200*time.Millisecond), none{})
	}
	moreParts = []durable.Part[account]{
		durable.On(due, func(a *account, t *durable.Turn, _ none) (none, error) {
			a.Alarms++
			notify.Start(t, none{}, notified)
			return none{}, nil
		}),
		durable.Outside[account](notify, func(ctx context.Context, _ string, _ none) (none, error) {
			select {
			case <-time.After(50 * time.Millisecond):
				return none{}, nil
			case <-ctx.Done():
				return none{}, ctx.Err()
			}
		}),
		durable.On(notified, func(a *account, _ *durable.Turn, _ durable.Result[none]) (none, error) {
			a.Open--
			a.Effects++
			return none{}, nil
		}),
	}
}
