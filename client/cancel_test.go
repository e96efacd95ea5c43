package client_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBatchIsClosedWhenItsCallersHaveGone(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		var request atomic.Pointer[http.Request]
		c.batching(t, 1<<20, func(r *http.Request, l line) string {
			request.Store(r)
			return echo(r, l)
		})
		ctx, cancel := context.WithCancel(t.Context())
		go c.Call(ctx, "t", "slow", 1, nil)
		synctest.Wait()
		require.NoError(t, request.Load().Context().Err())
		cancel()
		synctest.Wait()
		assert.Error(t, request.Load().Context().Err())
	})
}

func TestStreamIsClosedWhenItsLastCallerHasGone(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		var open atomic.Int64
		c.streaming(t, false)
		advance(time.Second)
		stream := c.stream
		c.set(func() {
			c.stream = func(w http.ResponseWriter, r *http.Request) {
				open.Add(1)
				defer open.Add(-1)
				stream(w, r)
				<-r.Context().Done()
			}
		})
		require.NoError(t, c.Call(t.Context(), "t", "opener", 1, nil))
		synctest.Wait()
		require.NoError(t, c.Call(t.Context(), "t", "answered", 1, nil))
		var cancels []context.CancelFunc
		for range 2 {
			ctx, cancel := context.WithCancel(t.Context())
			cancels = append(cancels, cancel)
			go c.Call(ctx, "t", "slow", 1, nil)
		}
		advance(300 * time.Millisecond)
		for _, cancel := range cancels {
			require.EqualValues(t, 1, open.Load())
			cancel()
			synctest.Wait()
		}
		assert.Zero(t, open.Load())
	})
}
