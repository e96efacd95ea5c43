package batcher

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
)

// A free slot goes to the key that holds the fewest, and waiters that give up leave nothing behind.
func TestSlotsAreSharedByKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, got := newSlots(2), make(chan string, 9)
		ctx, cancel := context.WithCancel(t.Context())
		for _, key := range []string{"big", "big", "big", "big", "small", "small"} {
			go func() {
				if s.take(ctx, key) == nil {
					got <- key
				}
			}()
			synctest.Wait()
		}
		assert.Equal(t, "bigbig", <-got+<-got)
		for _, step := range [][2]string{{"big", "small"}, {"small", "small"}, {"small", "big"}} {
			s.release(step[0])
			assert.Equal(t, step[1], <-got)
		}
		cancel()
		synctest.Wait()
		s.release("big")
		s.release("big")
		assert.Equal(t, 2, s.free)
		assert.Empty(t, s.shares)
	})
}
