package supervisor

import (
	"os"
	"os/signal"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// newResumer returns a function after which the kernel sends this process SIGCONT, unless it is called again in time.
func newResumer(after time.Duration) (postpone func()) {
	event := struct { // struct sigevent, with SIGEV_SIGNAL
		value  uintptr
		signal int32
		_      [60]byte
	}{signal: int32(unix.SIGCONT)}
	var timer int32
	_, _, failure := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_MONOTONIC,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	signal.Notify(make(chan os.Signal, 1), unix.SIGCONT) // the kernel does not repeat a timer whose signal is ignored
	every := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(after)), Interval: unix.NsecToTimespec(int64(after))}
	return func() {
		if failure == 0 {
			_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), 0, uintptr(unsafe.Pointer(&every)), 0, 0, 0)
		}
	}
}
