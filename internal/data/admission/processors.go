package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Processors tells from samples of the scheduling delay whether goroutines queue for the node's processors. A short
// peak, such as many clients that connect at once, does not count. The zero value is not saturated.
type Processors struct {
	since, last sharding.Instant // of the high samples, with gaps below congestedFor; 0: there was none
	high        bool             // the latest sample
}

// Observe records that a goroutine has waited for a processor until now, or is still waiting.
func (p *Processors) Observe(now sharding.Instant, delay time.Duration) {
	began := now.Add(-delay)
	wasSaturated := p.last.Sub(p.since) >= congestedAfter && began.Sub(p.last) < congestedFor
	if delay <= queueingDelay {
		p.high = false
		return
	}
	if !p.high && !wasSaturated {
		p.since = began
	}
	p.high, p.last = true, now
}

// Saturated reports whether the delay is high, and has been for a while.
func (p *Processors) Saturated() bool { return p.high && p.last.Sub(p.since) >= congestedAfter }
