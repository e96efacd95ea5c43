package loadmeter

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

func TestSaturationSeparatesServiceFromDelayAndIgnoresAStall(t *testing.T) {
	const ms = time.Millisecond
	var s Saturation
	for i := range 20 {
		p := Period{Length: time.Second, Busy: 500 * ms, Work: 800 * ms, Wait: ms, Started: 100, Failed: 10}
		if i == 18 {
			p.Work, p.Failed = time.Minute, 100
		}
		s.Add(p, 5*ms)
	}
	assert.Equal(t, protocol.TypeLoad{Busy: 500_000, Handled: 100_000, Service: 5000, Delay: 4000, Failures: 100},
		s.Load())
}

func TestSaturationShowsFailuresAfterTwoPeriods(t *testing.T) {
	var s Saturation
	var shown []uint32
	for _, failed := range []uint64{0, 0, 0, 0, 0, 0, 0, 90, 90} {
		s.Add(Period{Length: time.Second, Started: 100, Failed: failed}, 0)
		shown = append(shown, s.Load().Failures)
	}
	assert.Equal(t, []uint32{0, 0, 900}, shown[6:])
}
