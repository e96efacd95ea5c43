package admission

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// The owner accepts so many asks in each 10 ms, and refuses the others.
func TestThrottleKeepsTheOwnerBusyAndSparesItRefusals(t *testing.T) {
	var throttle Throttle
	now := sharding.Instant(time.Hour)
	offer := func(d time.Duration, offered, capacity int) (accepted, refused float64) {
		credit := 0
		for range d / (10 * ms) {
			now, credit = now.Add(10*ms), min(credit+capacity, 30*capacity) // its queue
			for range offered {
				if !throttle.Admits(now, 2*time.Second) {
					continue
				}
				throttle.Forward(now, 2*time.Second)
				if credit == 0 {
					throttle.Refused(now, time.Second)
					refused++
					continue
				}
				credit--
				accepted++
			}
		}
		return accepted / d.Seconds(), refused / d.Seconds()
	}
	offer(2*time.Second, 500, 50)
	accepted, refused := offer(5*time.Second, 500, 50)
	assert.InEpsilon(t, 5000, accepted, 0.03)
	assert.Less(t, refused, 2500.0, "of an excess of 45 000 a second")
	assert.True(t, throttle.Admits(now, time.Minute), "a patient ask is the owner's decision")

	offer(time.Second, 40, 50)
	accepted, refused = offer(time.Second, 40, 50)
	assert.InDelta(t, 4000, accepted, 0)
	assert.Zero(t, refused)
	assert.False(t, throttle.Active(now))
}
