package admission

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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
					throttle.Refused(now, time.Second, 2*time.Second)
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

// The owner serves 5 000 asks a second, and gets batches of twice as many.
func TestThrottleLetsBatchesKeepTheOwnerBusy(t *testing.T) {
	served := func(timeout, every time.Duration, throttled bool) (all int) {
		var throttle Throttle
		now, queued := sharding.Instant(time.Hour), 0
		for at := time.Duration(0); at < 20*time.Second; at += ms {
			done := min(queued, 5)
			now, queued, all = now.Add(ms), queued-done, all+done
			forwarded := 0
			for i := 0; at%every == 0 && i < int(10*every/ms); i++ {
				if !throttled || throttle.Admits(now, timeout) {
					throttle.Forward(now, timeout)
					forwarded++
				}
			}
			for range forwarded {
				if wait := time.Duration(queued) * ms / 5; 3*wait > timeout {
					throttle.Refused(now, wait, timeout)
				} else {
					queued++
				}
			}
		}
		return all
	}
	for _, timeout := range []time.Duration{500 * ms, 2 * time.Second} {
		for _, every := range []time.Duration{ms, 50 * ms, 200 * ms, 500 * ms} {
			without, with := served(timeout, every, false), served(timeout, every, true)
			assert.InEpsilon(t, without, with, 0.03, "%v, %v", timeout, every)
		}
	}
}

func TestThrottleSparesTimeoutsThatTheOwnerAccepts(t *testing.T) {
	var throttle Throttle
	now := sharding.Instant(time.Hour)
	for range 3000 {
		now = now.Add(ms)
		if throttle.Admits(now, 500*ms) {
			throttle.Forward(now, 500*ms)
			throttle.Refused(now, time.Second, 500*ms)
		}
		require.True(t, throttle.Admits(now, 4*time.Second))
	}
}
