package client_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

const overloaded = `{"type":"urn:drover:problem:unavailable","status":503,"detail":"why","overloaded":true}`

func TestRetriesAreATenthOfSuccesses(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		const refused, successes = 500, 1000
		var attempts atomic.Int64
		c.batching(t, 1<<20, func(r *http.Request, l line) string {
			if l.ID == "hot" {
				return `"status":503,"problem":` + overloaded
			}
			return echo(r, l)
		})
		handle := c.handle
		c.set(func() {
			c.handle = func(w http.ResponseWriter, r *http.Request, body string) {
				attempts.Add(int64(strings.Count(body, `"hot"`)))
				handle(w, r, body)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for range refused {
			wg.Go(func() {
				err := c.Call(ctx, "t", "hot", 1, nil)
				assert.ErrorIs(t, err, sharding.ErrOverloaded)
				assert.ErrorIs(t, err, sharding.ErrUnavailable)
			})
		}
		advance(1500 * time.Millisecond)
		for i := range successes {
			assert.NoError(t, c.Call(ctx, "t", fmt.Sprint(i), 1, nil))
			advance(time.Millisecond)
		}
		wg.Wait()
		assert.InDelta(t, refused+successes/10+18, attempts.Load(), 3, "with the reserve and the refill")
	})
}

func TestWatchesSpreadTheirReconnectsAfterOverload(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		const watches = 50
		c.script("event: problem\ndata: " + overloaded + "\n\n")
		var wg sync.WaitGroup
		for range watches {
			wg.Go(func() {
				for _, err := range c.Watch(t.Context(), "t", "x", 1) {
					assert.ErrorIs(t, err, sharding.ErrOverloaded)
				}
			})
		}
		advance(1250 * time.Millisecond)
		assert.InDelta(t, watches*1.5, len(c.requests()), watches*0.45)
		wg.Wait()
		assert.LessOrEqual(t, len(c.requests()), 6*watches)
	})
}

func TestBatchesAreFilledOnlyAfterARefusal(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.batching(t, 1<<20, func(r *http.Request, l line) string {
			if l.ID == "hot" {
				return `"status":503,"problem":` + overloaded
			}
			return echo(r, l)
		})
		for range 9 { // each keeps a batch open
			go c.Call(t.Context(), "t", "slow", 1, nil)
			advance(time.Millisecond)
		}
		var wg sync.WaitGroup
		requestsFor100Calls := func(maxLatency time.Duration) int {
			before := len(c.requests())
			for range 100 {
				wg.Go(func() {
					began := time.Now()
					assert.NoError(t, c.Call(t.Context(), "t", "x", 1, nil))
					assert.LessOrEqual(t, time.Since(began), maxLatency)
				})
				advance(time.Millisecond)
			}
			advance(maxLatency)
			return len(c.requests()) - before
		}
		assert.GreaterOrEqual(t, requestsFor100Calls(0), 100)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // too short for a retry
		defer cancel()
		wg.Go(func() { assert.ErrorIs(t, c.Call(ctx, "t", "hot", 1, nil), sharding.ErrOverloaded) })
		advance(time.Millisecond)
		assert.InDelta(t, 10, requestsFor100Calls(10*time.Millisecond), 2)

		advance(time.Second)
		assert.GreaterOrEqual(t, requestsFor100Calls(0), 100)
		wg.Wait()
	})
}
