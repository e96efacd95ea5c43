package dataplane

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// Asks use again what others have waited with. Nobody gets the answer to the question of another, also where many give
// up just when their answers come.
func TestAnswersAreForThoseWhoAsked(t *testing.T) {
	const askers, questions = 16, 400
	w := newWorld(t, "a", "b")
	var wg sync.WaitGroup
	for i := 1; i <= askers; i++ {
		n, id := w.all()[i%2], fmt.Sprint("e", i)
		_, err := n.ask(t, id, probeMsg{Add: i})
		require.NoError(t, err)
		wg.Go(func() {
			for q := range questions {
				ctx, cancel := t.Context(), func() {}
				if q%2 == 0 {
					ctx, cancel = context.WithTimeout(t.Context(), time.Duration(q)*time.Microsecond)
				}
				v, err := n.askFor(ctx, id, probeMsg{})
				cancel()
				if q%2 == 0 && err != nil {
					continue
				}
				if !assert.NoError(t, err) || !assert.Equal(t, i, v, id) {
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestAskWithoutADeadlineEndsAfterThirtySeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, err := w.node("a").ask(t, "e", probeMsg{})
		require.NoError(t, err)
		began := time.Now()
		_, err = w.node("a").askFor(t.Context(), "e", probeMsg{Do: "later"})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, 30*time.Second, time.Since(began))
		(<-w.kinds.later)(0, nil)
	})
}

// A map allocates each value of more than 128 bytes by itself.
func TestRegisteringAnAskAllocatesNothing(t *testing.T) {
	var p Plane
	replied := make(chan protocol.Reply, 1)
	assert.Zero(t, testing.AllocsPerRun(1000, func() {
		n := p.asks.BeginOn(replied)
		p.asks.Note(n, destination{typ: "t"})
		p.asks.Forget(n)
	}))
}
