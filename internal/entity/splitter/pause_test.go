package splitter

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// backlogged is the only departing entity. It starts no message.
type backlogged struct {
	entities
	queued atomic.Int64
}

func (b *backlogged) All() []Entity        { return []Entity{b} }
func (b *backlogged) Queue() (int, uint32) { return int(b.queued.Load()), 0 }
func (*backlogged) ID() string             { return "e" }
func (*backlogged) Handling() bool         { return false }
func (*backlogged) RunIfAwaited()          {}

func TestPauseWaitsForABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &backlogged{entities: entities{calls: make(chan string, 1)}}
		e.queued.Store(100)
		steps, paused := make(chan protocol.SplitStep, 1), make(chan bool)
		a := NewAttempt(t.Context(), Config{
			Entities: e, Now: func() sharding.Instant { return 1 }, Warn: func(string, ...any) {},
			Advance: func(s protocol.SplitStep) { steps <- s },
		})
		go func() { paused <- a.pause(time.Second) }()
		assert.Contains(t, (<-steps).Why, "100 messages")
		assert.Empty(t, e.calls)

		e.queued.Store(0)
		assert.True(t, <-paused)
		assert.Equal(t, "pause", <-e.calls)
	})
}
