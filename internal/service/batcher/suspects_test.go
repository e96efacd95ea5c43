package batcher

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// An alarm times out once. Others keep all calls busy, and it is still cleared at its next attempt.
func TestSuspectGetsACallBesideOtherWork(t *testing.T) {
	for _, calls := range []int{1, 2, 4} {
		for _, background := range []bool{false, true} {
			run(t, fmt.Sprint(calls, background), Config{Calls: calls}, func(t *testing.T, b *Batcher, f *fake) {
				var healthy, stop atomic.Bool
				f.intercept = func(ctx context.Context, _ *contract.Request) ([]byte, error) {
					if !healthy.Load() {
						return nil, wait.For(ctx, time.Hour)
					}
					return nil, wait.For(ctx, 50*time.Millisecond)
				}
				turn := func(id int, background bool) error {
					e := entity(id, "ok")
					e.Background = background
					_, err := b.Turns(t.Context(), e)
					return err
				}
				require.Error(t, turn(1000, true))
				healthy.Store(true)
				var others sync.WaitGroup
				for i := range 100 {
					others.Go(func() {
						for !stop.Load() {
							assert.NoError(t, turn(i, background))
						}
					})
				}
				<-time.After(time.Second)
				assert.NoError(t, turn(1000, true))
				stop.Store(true)
				others.Wait()
			})
		}
	}
}
