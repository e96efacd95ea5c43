package batcher

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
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
		"names its version": `"version":1,"turns":[{"failed":"no"}]`,
		"writes":            `"version":1,"state":0,"turns":[{"reply":0}]`,
		"released TypeScript": `"turns":[{"failed":"the state has version 2, but this code has 1: ` +
			`run the newer code"}]`,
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

// roundRobin gives each request to the next replica, as nginx does. The second has version 2, and the others 1.
func roundRobin(replicas int32) codeFunc {
	var requests atomic.Int32
	return func(ctx context.Context, request []byte) ([]byte, error) {
		version, answer := 1, `{"entities":[{"version":%d,"state":0,"turns":[{"reply":0}]}]}`
		if (requests.Add(1)-1)%replicas == 1 {
			version = 2
		}
		if contract.HasOp(request, contract.OpDescribe) {
			answer = `{"v":1,"name":"t","version":%d}`
		}
		return fmt.Appendf(nil, answer, version), wait.For(ctx, time.Millisecond)
	}
}

// Retries must not fall in step with the balancer, so that the new replica gets only the descriptions.
func TestTurnFindsTheNewReplicaBehindRoundRobin(t *testing.T) {
	for replicas := int32(2); replicas <= 6; replicas++ {
		run(t, fmt.Sprint(replicas), Config{}, func(t *testing.T, b *Batcher, _ *fake) {
			b.Activate(Target{Turns: roundRobin(replicas)})
			stored := entity(0, "ok")
			for turn := range 20 {
				result, err := b.Turns(t.Context(), stored)
				require.NoError(t, err, "turn %d", turn)
				stored.Version, stored.State = result.Version, result.State
			}
			require.Equal(t, 2, stored.Version)
		})
	}
}
