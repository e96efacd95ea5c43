package sys

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/sharding"
)

var system = newClock(goClocks, bootClock)

// Now gives the present instant of this machine.
func Now() sharding.Instant { return system.now() }

var started = time.Now()

// goClocks reads the wall clock and the monotonic clock, in this order. Neither takes a system call.
func goClocks() (wall, mono int64) {
	t := time.Now()
	return t.UnixNano(), int64(t.Sub(started))
}

func bootClock() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		// The kernel has this clock since 2.6.39.
		panic("CLOCK_BOOTTIME cannot be read, so leases cannot be timed: " + err.Error())
	}
	return ts.Nano()
}
