package main

import (
	"time"

	"golang.org/x/sys/unix"
)

// processorTimeOf reads the CPU clock of a process, as clock_getcpuclockid(3) names it. It returns 0 if that fails.
func processorTimeOf(pid int) time.Duration {
	const schedulerClock = 2
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|schedulerClock), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
