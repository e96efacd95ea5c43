//go:build linux

package e2e

import (
	"flag"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var light = flag.Bool("e2e.light", false, "slow the load of a parallel test down while the test waits for other events")

const (
	lightPause = 50 * time.Millisecond // between one client's requests
	// fullRateAfter covers the fault that usually follows a wait for progress.
	fullRateAfter = 500 * time.Millisecond
)

// throttled holds the tests whose load -e2e.light slows down.
var throttled sync.Map

// throttle slows a load down unless its test waits for it. At the full rate one load saturates a processor, also while
// its test waits for a timeout or a restart. A nil throttle does nothing.
type throttle struct {
	fullUntil atomic.Pointer[time.Time]
}

func newThrottle(t *testing.T) *throttle {
	if _, ok := throttled.Load(t); !ok {
		return nil
	}
	th := &throttle{}
	th.open()
	return th
}

// atFullRate exempts the loads of a test that depends on the volume of writes. Call it after beside.
func atFullRate(t *testing.T) { throttled.Delete(t) }

// open lifts the throttle for fullRateAfter.
func (th *throttle) open() {
	if th != nil {
		until := time.Now().Add(fullRateAfter)
		th.fullUntil.Store(&until)
	}
}

// wait precedes each request of a client.
func (th *throttle) wait() {
	if th != nil && time.Now().After(*th.fullUntil.Load()) {
		<-time.After(lightPause)
	}
}
