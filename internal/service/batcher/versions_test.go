package batcher

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
)

// balancer leads to an old replica until its connections are closed.
type balancer struct {
	fake
	moved bool
}

func (b *balancer) CloseIdle() { b.with(func() { b.moved = true }) }

func TestTurnThatMeetsAnOlderReplicaGoesToAnother(t *testing.T) {
	stored := entity(0, "ok")
	stored.Version, stored.State = 2, []byte("0")
	for name, result := range map[string]string{
		"names its version":   `"version":1,"turns":[{"failed":"no"}]`,
		"writes":              `"version":1,"state":0,"turns":[{"reply":0}]`,
		"released TypeScript": `"turns":[{"failed":"the state has version 2, but this code has 1: run the newer code"}]`,
		"released Python": `"turns":[{"failed":"ValueError: the state has version 2, and this code knows only ` +
			`up to 1"}]`,
		"released Go": `"turns":[{"failed":"the state cannot be read: it has version 2, and this program knows ` +
			`versions 1 to 1"}]`,
	} {
		run(t, name, Config{}, func(t *testing.T, b *Batcher, _ *fake) {
			lb := &balancer{fake: fake{version: 2}}
			lb.intercept = func(context.Context, *contract.Request) (answer []byte, _ error) {
				lb.with(func() {
					if !lb.moved {
						answer = []byte(`{"entities":[{` + result + `}]}`)
					}
				})
				return answer, nil
			}
			b.Activate(Target{Turns: &lb.fake})
			_, err := b.Turns(t.Context(), stored)
			require.ErrorContains(t, err, "a replica of the service has an older one")

			b.Activate(Target{Turns: lb})
			require.Equal(t, oks(1), play(t, b, stored))
		})
	}
}
