package probe

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/health"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

type fixedSession struct {
	Session
	authority region.Authority
}

func (s *fixedSession) Authority() region.Authority { return s.authority }

// Until its first lease, a node reports the oldest cluster version. That must not pass for a cluster without probes.
func TestClockIsNotTrustedBeforeTheFirstLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		wall := func() time.Time { return time.Now().Add(time.Hour) }
		now := func() sharding.Instant { return sharding.Instant(time.Now().UnixNano()) }
		session := &fixedSession{authority: region.Authority{Active: protocol.OldestVersion}}
		p := &Prober{cfg: Config{Session: session, Clock: NewClock(wall, now, slog.New(slog.DiscardHandler))}}
		_, err := p.Now()
		assert.Error(t, err)

		session.authority.LeaseUntil = now()
		_, err = p.Now()
		assert.NoError(t, err, "this cluster has no probes")

		session.authority.LeaseUntil = 0
		time.AfterFunc(3*time.Second, func() { p.cfg.Clock.update(health.ClockStatus{Settled: true}) })
		got, err := p.Now()
		assert.NoError(t, err)
		assert.WithinDuration(t, time.Now(), got, 0)
	})
}
