package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Throttle lets the caller's node refuse asks for an owner that is overloaded, which saves reading and forwarding
// them. It is a token bucket that fills somewhat faster than the owner has lately accepted asks, so the owner stays
// busy and still decides. It applies only to timeouts for which the owner has refused. The zero value forwards
// everything.
type Throttle struct {
	wait    time.Duration    // that the owner has last predicted
	timeout time.Duration    // the longest of the asks that it has lately refused
	heard   sharding.Instant // when it last refused one

	intervals          int              // that have ended
	began, filled      sharding.Instant // the present interval; the bucket
	forwarded, refused int              // in that interval
	rate, tokens       float64          // rate is the asks per second that the owner accepts
}

const (
	throttleInterval = 100 * time.Millisecond
	// rateMemory is the time over which the owner's rate is averaged.
	rateMemory = 400 * time.Millisecond
	// The bucket fills at surplus times that rate, plus minRate.
	surplus, minRate = 1.15, 100
)

// Refused records that the owner has refused an ask with a TypeRefusal.
func (t *Throttle) Refused(now sharding.Instant, wait, timeout time.Duration) {
	if !t.Active(now) {
		*t = Throttle{began: now}
	}
	t.wait, t.timeout, t.heard = wait, max(timeout, t.timeout-t.timeout/64), now
	t.refused++
}

// Active reports whether the owner's last refusal is so recent that its queue cannot have emptied.
func (t *Throttle) Active(now sharding.Instant) bool {
	return t.wait > 0 && now.Sub(t.heard) < min(t.wait*3/4, time.Second)
}

// Admits reports whether an ask with so much time left may be forwarded. Forward has to follow if it is.
func (t *Throttle) Admits(now sharding.Instant, left time.Duration) bool {
	if !t.applies(now, left) {
		return true
	}
	if now.Sub(t.began) >= throttleInterval {
		t.endInterval(now)
	}
	if t.intervals < 2 {
		return true
	}
	// The bucket holds as much as half of the owner's queue, so that batches pass too.
	rate := surplus*t.rate + minRate
	t.tokens, t.filled = min(t.tokens+rate*now.Sub(t.filled).Seconds(), rate*t.wait.Seconds()/2+1), now
	return t.tokens >= 1
}

// endInterval updates the rate. The first interval does not count, because it has the refusals of earlier asks.
func (t *Throttle) endInterval(now sharding.Instant) {
	elapsed := now.Sub(t.began)
	accepted := float64(max(t.forwarded-t.refused, 0)) / elapsed.Seconds()
	switch {
	case t.intervals < 2:
		t.rate, t.tokens, t.filled = accepted, 0, t.began
	case t.refused == 0: // the owner could take more
		t.rate = max(t.rate, accepted)
	default:
		t.rate += (accepted - t.rate) * min(float64(elapsed)/float64(rateMemory), 1)
	}
	t.intervals, t.began, t.forwarded, t.refused = min(t.intervals+1, 2), now, 0, 0
}

// Forward counts an ask that Admits has let pass.
func (t *Throttle) Forward(now sharding.Instant, left time.Duration) {
	if t.applies(now, left) {
		t.forwarded, t.tokens = t.forwarded+1, t.tokens-1
	}
}

func (t *Throttle) applies(now sharding.Instant, left time.Duration) bool {
	return t.Active(now) && left <= t.timeout+t.timeout/8
}
