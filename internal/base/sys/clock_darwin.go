package sys

import (
	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/sharding"
)

// Now gives the present instant of this machine. On macOS the raw monotonic clock is mach_continuous_time: it goes on
// while the machine sleeps, and nobody can set it. The system's library reads it without a system call.
func Now() sharding.Instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		// macOS has this clock since 10.12, and Go asks for a later one.
		panic("CLOCK_MONOTONIC_RAW cannot be read, so leases cannot be timed: " + err.Error())
	}
	return sharding.Instant(ts.Nano())
}
