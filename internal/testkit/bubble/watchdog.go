package bubble

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

var stallTimeout = flag.Duration("bubble.stall", 3*time.Minute,
	"the real time after which a test whose virtual clock stands still fails; 0 means never")

// watchdog ends the process if a bubble's clock stands still, because no timeout inside the bubble can.
type watchdog struct {
	seconds atomic.Uint64 // of virtual time
	done    chan struct{}
}

// startWatchdog is called outside the bubble.
func startWatchdog(test string) *watchdog {
	w := &watchdog{done: make(chan struct{})}
	timeout := *stallTimeout
	if timeout <= 0 {
		return w
	}
	go func() {
		for last := uint64(0); ; last = w.seconds.Load() {
			select {
			case <-w.done:
				return
			case <-time.After(timeout):
			}
			if w.seconds.Load() == last {
				busy := slices.DeleteFunc(stacks(), func(g string) bool { return strings.Contains(g, "(durable)") })
				panic(fmt.Sprintf("%s: virtual time has stood still for %s. If a goroutine waits for a sync.Mutex "+
					"whose holder sleeps or does I/O, use iolock.Mutex there. These goroutines stop the clock:\n\n%s",
					test, timeout, strings.Join(busy, "\n\n")))
			}
		}
	}()
	return w
}

// maxFeed is longer than any test. After it, synctest can detect a deadlock, which a running ticker hides.
const maxFeed = 7 * 24 * time.Hour

// feed is called inside the bubble. It counts virtual seconds until stop is called, or for maxFeed.
func (w *watchdog) feed() (stop func()) {
	done := make(chan struct{})
	go func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for range maxFeed / time.Second {
			select {
			case <-tick.C:
				w.seconds.Add(1)
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

func (w *watchdog) stop() { close(w.done) }
