package probe

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func TestClockIsNotTrustedBeforeTheFirstVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		wall := func() time.Time { return time.Now().Add(time.Hour) }
		now := func() sharding.Instant { return sharding.Instant(time.Now().UnixNano()) }
		p := &Prober{cfg: Config{Clock: NewClock(wall, now, slog.New(slog.DiscardHandler))}}
		_, err := p.Now()
		assert.Error(t, err)

		time.AfterFunc(3*time.Second, func() { p.cfg.Clock.update(health.ClockStatus{Settled: true}) })
		got, err := p.Now()
		assert.NoError(t, err)
		assert.WithinDuration(t, time.Now(), got, 0)
	})
}
