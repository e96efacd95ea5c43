package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding/protocol"
)

func TestSaturationSeparatesServiceFromDelayAndIgnoresAStall(t *testing.T) {
	const ms = time.Millisecond
	var s saturation
	for i := range 20 {
		p := period{length: time.Second, busy: 500 * ms, work: 800 * ms, wait: ms, begun: 100, failed: 10}
		if i == 18 {
			p.work, p.failed = time.Minute, 100
		}
		s.add(p, 5*ms)
	}
	assert.Equal(t, protocol.TypeLoad{Busy: 500_000, Handled: 100_000, Service: 5000, Delay: 4000, Failures: 100},
		s.load())
}

func TestSaturationNeedsItsClusterVersion(t *testing.T) {
	m, version := newMetered(), uint8(protocol.VersionOfSaturation-1)
	m.cfg.Version = func() uint8 { return version }
	m.after(time.Second)
	assert.Empty(t, m.cfg.Pool.TakeSaturation())
	version++
	m.activated()
	m.after(time.Second)
	assert.EqualValues(t, 500_000, m.cfg.Pool.TakeSaturation()[0].Busy, "one of two seconds")
}

func TestSaturationShowsFailuresAfterTwoPeriods(t *testing.T) {
	var s saturation
	var shown []uint32
	for _, failed := range []uint64{0, 0, 0, 0, 0, 0, 0, 90, 90} {
		s.add(period{length: time.Second, begun: 100, failed: failed}, 0)
		shown = append(shown, s.load().Failures)
	}
	assert.Equal(t, []uint32{0, 0, 900}, shown[6:])
}
