package client_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// refuse makes the cluster refuse the requests and lines for which refuses reports true.
func (c *cluster) refuse(refuses func(path string) bool) {
	c.set(func() {
		c.handle = func(w http.ResponseWriter, r *http.Request, body string) {
			if refuses(r.URL.Path) {
				w.WriteHeader(http.StatusServiceUnavailable)
				w.Write([]byte(overloaded))
			} else {
				answer(w, r, "ok")
			}
		}
	})
}

// exhaust starts calls of the type t, one after the other, which wait for budget for as long as they are refused.
func (c *cluster) exhaust(t *testing.T, calls *sync.WaitGroup) {
	for range 100 {
		calls.Go(func() { assert.ErrorIs(t, c.call(t.Context()), sharding.ErrOverloaded) })
		advance(time.Millisecond)
	}
}

func TestOverloadedTypeLeavesTheRetriesOfOthers(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		var others atomic.Int32
		c.refuse(func(path string) bool { return strings.HasPrefix(path, "/entities/t") || others.Add(1) == 1 })
		var calls sync.WaitGroup
		defer calls.Wait()
		c.exhaust(t, &calls)
		advance(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		assert.NoError(t, c.Call(ctx, "other", "x", 1, nil))
	})
}

func TestBudgetRefillsWithoutSuccesses(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		var attempts atomic.Int32
		c.refuse(func(string) bool { attempts.Add(1); return true })
		var counts [2]int32
		for i := range counts {
			var calls sync.WaitGroup
			c.exhaust(t, &calls)
			calls.Wait()
			counts[i] = attempts.Swap(0)
			advance(11 * time.Second)
		}
		assert.InDelta(t, 100+10+28, counts[0], 2, "the calls, the reserve and the refill")
		assert.InDelta(t, counts[0], counts[1], 2)
	})
}
