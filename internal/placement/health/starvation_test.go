package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

// Under overload, timers are punctual while the goroutines that carry probes wait. That is not packet loss.
func TestSchedulingDelayExcusesLateEchoes(t *testing.T) {
	for delay, excused := range map[time.Duration]bool{100 * time.Microsecond: false, 20 * time.Millisecond: true} {
		m, now := NewMonitor(sharding.Member{Node: "a"}, Mutations{}), sharding.Instant(time.Hour)
		for range lagTicks {
			now = now.Add(m.Tick(now, Input{SchedulingDelay: delay}).Next)
		}
		echo, _ := m.Receive(now, sharding.Member{Node: "b"}, Probe{Seq: 1})
		assert.Equal(t, excused, echo.Paused, "%v", delay)
	}
}
