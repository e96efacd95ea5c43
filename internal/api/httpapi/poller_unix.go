//go:build unix

package httpapi

import (
	"os"
	"runtime"
)

// awaitPoller returns once the runtime has woken the goroutines of all sockets that were ready at the call. It makes a
// pipe readable, and waits for the poller to report it behind them. Without a descriptor to spare, it only yields.
func awaitPoller() {
	r, w, err := os.Pipe()
	if err != nil {
		runtime.Gosched()
		return
	}
	defer r.Close()
	defer w.Close()
	raw, err := r.SyscallConn()
	if err == nil {
		written := false
		err = raw.Read(func(uintptr) (done bool) {
			if written {
				return true
			}
			written = true
			_, err := w.Write([]byte{0})
			return err != nil
		})
	}
	if err != nil {
		runtime.Gosched()
	}
}
