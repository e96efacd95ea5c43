package sys

import "golang.org/x/sys/unix"

// Yield lets other threads that wait for this processor run first. It returns immediately if there are none.
//
// The call bypasses Go's scheduler, which would otherwise wake another thread to take the caller's place.
func Yield() { unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0) }
