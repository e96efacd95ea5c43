package splitter

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// entities records the calls that change a freeze.
type entities struct {
	calls chan string
	hangs bool // in Stop
}

func (*entities) Track()                          {}
func (*entities) Untrack()                        {}
func (*entities) Present() bool                   { return true }
func (*entities) All() []Entity                   { return nil }
func (*entities) Passivate(context.Context) error { return nil }
func (e *entities) Resume()                       { e.calls <- "resume" }
func (e *entities) Transfer()                     { e.calls <- "transfer" }

func (e *entities) Pause() bool {
	e.calls <- "pause"
	return true
}

func (e *entities) Stop() func(context.Context) error {
	e.calls <- "stop"
	return func(ctx context.Context) error {
		if e.hangs {
			<-ctx.Done()
		}
		return ctx.Err()
	}
}

func start(t *testing.T, hangs bool) (*Attempt, chan string, chan protocol.SplitStep) {
	e, steps, began := &entities{make(chan string, 8), hangs}, make(chan protocol.SplitStep, 100), time.Now()
	a := NewAttempt(t.Context(), Config{
		Split: split.Config{Epoch: 1, Initial: 1}, Entities: e, Scans: NewScanLimit(),
		Now:     func() sharding.Instant { return sharding.Instant(time.Hour + time.Since(began)) },
		Advance: func(s protocol.SplitStep) { steps <- s },
		Logger:  slog.New(slog.DiscardHandler),
	})
	go a.Run()
	require.Equal(t, "pause", <-e.calls)
	require.Equal(t, "stop", <-e.calls)
	return a, e.calls, steps
}

func TestEntitiesAreTransferredOnlyAfterTheDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, calls, steps := start(t, false)
		assert.Equal(t, protocol.SplitSwitched, (<-steps).To)
		assert.Empty(t, calls)
		a.Decide(true)
		assert.Equal(t, "transfer", <-calls)
	})
}

func TestFreezeEndsIfAnEntityDoesNotStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, calls, steps := start(t, true)
		began := time.Now()
		assert.Equal(t, "resume", <-calls)
		assert.Equal(t, MaxStop, time.Since(began))
		assert.NotEqual(t, protocol.SplitSwitched, (<-steps).To)
		a.Decide(false)
	})
}
