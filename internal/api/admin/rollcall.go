package admin

import (
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	rollCallWait  = 300 * time.Millisecond // for first answers
	rollCallRetry = 500 * time.Millisecond
)

// rollCall finds out which members have been running since this process started. Gossip and the shard map list a
// killed node for several more seconds, in which its replacement can start.
type rollCall struct {
	call func(sharding.Member) error // with a timeout

	mu      sync.Mutex
	answers map[sharding.Member]*rollCallAnswer
}

type rollCallAnswer struct {
	present, calling bool
	retryAt          time.Time
}

// present returns those of the members that have answered, and calls the others.
func (r *rollCall) present(members []sharding.Member) map[sharding.Member]bool {
	done, first := make(chan struct{}, len(members)), 0
	r.mu.Lock()
	for _, m := range members {
		a := r.answers[m]
		if a == nil {
			a = &rollCallAnswer{}
			r.answers[m], first = a, first+1
		}
		if a.present || a.calling || time.Now().Before(a.retryAt) {
			continue
		}
		a.calling = true
		go func() {
			err := r.call(m)
			r.mu.Lock()
			*a = rollCallAnswer{present: err == nil, retryAt: time.Now().Add(rollCallRetry)}
			r.mu.Unlock()
			done <- struct{}{}
		}()
	}
	r.mu.Unlock()
	for timeout := time.After(rollCallWait); first > 0; first-- {
		select {
		case <-done:
		case <-timeout:
			first = 0
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	present := map[sharding.Member]bool{}
	for _, m := range members {
		if r.answers[m].present {
			present[m] = true
		}
	}
	return present
}
