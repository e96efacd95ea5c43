package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Refuses reports whether a request is refused that would wait so long, and has so much time left.
func Refuses(wait, remaining time.Duration) bool { return wait > remaining/2 }

const (
	// congestedAfter is how long a queue must not have been empty before its speed predicts anything.
	congestedAfter = 250 * time.Millisecond
	// congestedFor is how long a prediction stays in use after that, since refusals themselves empty the queue.
	congestedFor = time.Second
	// memory is the time over which a speed is averaged, if minServed items have left in it.
	memory    = 500 * time.Millisecond
	minServed = 8
)

// drain measures how fast a line moves while it is not empty.
type drain struct {
	served  int  // since the last tick
	emptied bool // likewise

	unbroken    time.Duration // since the line was last empty
	standing    time.Duration // grows while the line is not empty; above congestedAfter it also shrinks gradually
	busy, items float64       // decaying sums of time and of served
}

func (d *drain) congested() bool { return d.standing >= congestedAfter }

func (d *drain) tick(elapsed time.Duration, waiting int, stalled, settling bool) {
	switch moving := waiting > 0 && !d.emptied; {
	case !d.congested() && (stalled || settling || !moving):
		*d = drain{}
	case moving && stalled: // the last estimate stands
	case moving:
		if d.busy > float64(memory) && d.items > minServed {
			keep := max(1-2*float64(elapsed)/d.busy, 0.5)
			d.busy, d.items = d.busy*keep, d.items*keep
		}
		d.busy, d.items = d.busy+float64(elapsed), d.items+float64(d.served)
		if d.standing += elapsed; d.congested() {
			d.standing = congestedAfter + congestedFor
		}
	default:
		d.standing -= elapsed
		if float64(d.served)*d.busy > d.items*float64(elapsed) { // a line that waits for one slow turn leaves at once
			d.busy, d.items = d.busy+float64(elapsed), d.items+float64(d.served)
		}
	}
	if d.unbroken += elapsed; waiting == 0 || d.emptied {
		d.unbroken = 0
	}
	d.served, d.emptied = 0, false
}

func (d *drain) wait(waiting int) time.Duration {
	if !d.congested() || d.items < 1 {
		return 0
	}
	wait := time.Duration(min(float64(waiting)*d.busy/d.items, float64(time.Hour)))
	if d.emptied || d.unbroken < congestedAfter { // a new burst is refused only where it would miss its deadline
		return wait / 2
	}
	return wait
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
func (b *Backlog) Wait(now Millis, queued int, started uint32) time.Duration {
	if b.since == 0 || started == b.started {
		b.since, b.started = now, started
		return 0
	}
	elapsed, n := now.Sub(b.since), started-b.started
	if elapsed < congestedAfter || n < 2 {
		return 0
	}
	if elapsed > 4*memory && n > minServed {
		b.since, b.started = max(b.since+Millis(elapsed/2/time.Millisecond), 1), b.started+n/2
	}
	return time.Duration(min(float64(queued)*float64(elapsed)/float64(n), float64(time.Hour)))
}

// Skipped takes back a message that has left the mailbox without starting.
func (b *Backlog) Skipped() { b.started++ }
