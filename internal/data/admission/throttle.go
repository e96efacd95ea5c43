package admission

import (
	"math"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Throttle lets the caller's node refuse asks for an owner that is overloaded, which saves reading and forwarding
// them. It forwards somewhat more than the owner has lately accepted, so the owner stays busy and still decides. The
// zero value forwards everything.
type Throttle struct {
	wait  time.Duration    // that the owner has last predicted
	heard sharding.Instant // when it did

	began              sharding.Instant // the present interval
	forwarded, refused int              // in it
	rate               float64          // asks per second that the owner accepts; infinite until it is measured
}

const (
	throttleInterval = 100 * time.Millisecond
	// throttleFor is how long a refusal keeps a Throttle active.
	throttleFor = time.Second
	// A Throttle forwards surplus times what the owner accepts, plus minForwarded asks in each interval.
	surplus, minForwarded = 1.15, 10
	// smoothing is the weight of one interval in the rate.
	smoothing = 0.25
)

// Refused records that the owner has refused an ask with a TypeRefusal.
func (t *Throttle) Refused(now sharding.Instant, wait time.Duration) {
	if !t.Active(now) {
		*t = Throttle{began: now, rate: math.Inf(1)}
	}
	t.wait, t.heard = wait, now
	t.refused++
}

// Active reports whether the owner has refused an ask lately.
func (t *Throttle) Active(now sharding.Instant) bool {
	return t.wait > 0 && now.Sub(t.heard) < throttleFor
}

// Admits reports whether an ask with so much time left may be forwarded. Forward has to follow if it is.
func (t *Throttle) Admits(now sharding.Instant, left time.Duration) bool {
	if !t.applies(now, left) {
		return true
	}
	elapsed := now.Sub(t.began)
	if elapsed >= throttleInterval {
		accepted := float64(t.forwarded-t.refused) / elapsed.Seconds()
		if math.IsInf(t.rate, 1) {
			t.rate = accepted
		}
		t.rate = max(t.rate+(accepted-t.rate)*smoothing, 0)
		t.began, t.forwarded, t.refused, elapsed = now, 0, 0, 0
	}
	return float64(t.forwarded) < minForwarded+surplus*t.rate*throttleInterval.Seconds()
}

// Forward counts an ask that Admits has let pass.
func (t *Throttle) Forward(now sharding.Instant, left time.Duration) {
	if t.applies(now, left) {
		t.forwarded++
	}
}

// applies reports whether the owner might refuse an ask. It refuses early under lasting overload, and the ask has less
// time left once it is there.
func (t *Throttle) applies(now sharding.Instant, left time.Duration) bool {
	return t.Active(now) && left.Seconds() < 1.5*lastingShare*t.wait.Seconds()
}
