package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Refuses reports whether a request is refused that would take so long, and has so much time left.
func Refuses(wait, remaining time.Duration) bool { return wait > remaining }

const (
	// standingAfter is how long a queue must not have been empty before its speed predicts anything.
	standingAfter = 250 * time.Millisecond
	// memory is the least time over which a speed is averaged, if minServed items have left in it.
	memory    = 1500 * time.Millisecond
	minServed = 8
)

// drain measures how fast a line moves while it is not empty.
type drain struct {
	served  int  // since the last tick
	emptied bool // likewise

	gap         time.Duration // since an item last left
	busy, items float64       // decaying sums of time and of served
	measured    bool          // busy has been long enough for a prediction
	throttled   bool          // a limit holds the line back without evidence, so its speed is not the resource's

	refusing time.Duration // for which requests have been refused; 0: they are not
	calm     time.Duration // since the last refusal
}

// refused records that a request was refused, or has expired.
func (d *drain) refused() { d.refusing, d.calm = max(d.refusing, 1), 0 }

// tick takes in an interval. stay is the time that an item takes once it has left.
func (d *drain) tick(elapsed time.Duration, waiting int, throttled, saturated bool, stay time.Duration) {
	d.throttled, d.calm = throttled, d.calm+elapsed
	if d.calm > max(time.Second, 2*stay) {
		d.refusing = 0
	}
	if waiting == 0 || d.emptied {
		if !saturated { // otherwise refusals have emptied it
			*d = drain{}
		}
		d.served, d.emptied = 0, false
		return
	}
	if d.refusing > 0 {
		d.refusing += elapsed
	}
	d.gap += elapsed
	if elapsed == 0 {
		d.served = 0
	}
	if d.served == 0 {
		return
	}
	// A longer gap is a pause or a fault, not the line's speed.
	gap := float64(min(d.gap, max(standingAfter, stay, 2*elapsed)))
	if d.busy > float64(max(memory, 4*stay)) && d.items > minServed {
		keep := max(1-2*gap/d.busy, 0.5)
		d.busy, d.items = d.busy*keep, d.items*keep
	}
	d.busy, d.items, d.served, d.gap = d.busy+gap, d.items+float64(d.served), 0, 0
	d.measured = d.measured || d.busy >= float64(max(standingAfter, stay))
}

// wait predicts how long so many items take to leave.
func (d *drain) wait(items int) time.Duration {
	return time.Duration(min(float64(items)*d.busy/max(d.items, 1), float64(time.Hour)))
}

// predict returns the wait that counts against a timeout. While the queue has stood for less than that, its speed may
// be that of a passing slowdown, so only half of the wait counts.
func predict(wait float64, standing, timeout time.Duration) time.Duration {
	if standing < timeout {
		wait /= 2
	}
	return time.Duration(min(wait, float64(time.Hour)))
}

// Millis is a sharding.Instant in four bytes. It wraps around after 49 days, and 0 means none.
type Millis uint32

// MillisOf rounds an instant down.
func MillisOf(at sharding.Instant) Millis {
	return max(Millis(at/sharding.Instant(time.Millisecond)), 1)
}

// Sub returns m − earlier, for instants that are less than 24 days apart.
func (m Millis) Sub(earlier Millis) time.Duration {
	return time.Duration(int32(m-earlier)) * time.Millisecond
}

// Backlog measures how fast one entity starts its messages. Its owner resets it to the zero value whenever the entity
// has no waiting message, or has been paused.
type Backlog struct {
	since   Millis
	started uint32 // at that time
}

// Wait predicts how long a message would wait behind queued others. started counts the messages that have left the
// mailbox, and may wrap around. The measurement begins when the first of them leaves, so that one turn that hangs is
// not taken for the entity's speed.
func (b *Backlog) Wait(now Millis, queued int, started uint32, call, timeout time.Duration) time.Duration {
	if b.since == 0 || started == b.started {
		b.since, b.started = now, started
		return 0
	}
	elapsed, n := now.Sub(b.since), started-b.started
	if elapsed < max(standingAfter, 3*call) || n < 2 {
		return 0
	}
	if elapsed > 4*max(memory, 2*call, timeout/2) && n > minServed {
		b.since, b.started = max(b.since+Millis(elapsed/2/time.Millisecond), 1), b.started+n/2
	}
	return 2*call + predict(float64(queued)*float64(elapsed)/float64(n), elapsed, timeout)
}

// Skipped takes back a message that has left the mailbox without starting.
func (b *Backlog) Skipped() { b.started++ }
