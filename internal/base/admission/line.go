package admission

import (
	"cmp"
	"slices"
	"time"
)

// Tenant identifies items that share one place in the order of a line: those of a shard key, or of a request. Each
// item with the zero value has a place of its own.
type Tenant uint64

// Work describes what an item waits to do.
type Work struct {
	Tenant  Tenant
	Timeout time.Duration // the time that its youngest message has left; 0: no limit
	Waited  bool          // that message is not a new arrival
}

// In a demand, assumedTimeout stands in for work without a deadline. No timeout counts as less than minTimeout, so
// that one item cannot outweigh all others.
const assumedTimeout, minTimeout = 10 * time.Minute, 250 * time.Millisecond

// demand sums up waiting items.
type demand struct {
	items int
	signals
	urgency  float64       // the sum of 1 / timeout, in seconds
	shortest time.Duration // timeout, among those that have arrived since the last tick; 0: none
}

func (w Work) demand(items int) demand {
	d := demand{items: items, urgency: float64(items) / max(cmp.Or(w.Timeout, assumedTimeout), minTimeout).Seconds()}
	if !w.Waited {
		d.shortest = w.Timeout
	}
	return d
}

func (d *demand) add(other demand) {
	d.signals.add(other.signals)
	d.items, d.urgency, d.shortest = d.items+other.items, d.urgency+other.urgency, shorter(d.shortest, other.shortest)
}

// timeout returns the harmonic mean of the timeouts.
func (d demand) timeout() time.Duration {
	return time.Duration(min(float64(d.items)/d.urgency, 1e6) * float64(time.Second))
}

// line is the items of one flow and class. It serves tenants in turn, and the items of each tenant in order.
//
// An item that was promoted leaves its entry behind. That entry is skipped, unless the item is back in the class by
// then, which only lets it run earlier.
type line[T any] struct {
	turns     fifo[entry[T]]             // the first item of each tenant
	following map[Tenant]*fifo[entry[T]] // the others, for each tenant in turns; nil if it has had only one
	demand
	backlogs int // the tenants that have more than one item
	drain    drain
	// contention is above 0 from when a tenant arrives behind the backlog of another, until no tenant has had a backlog
	// for contentionLasts.
	contention time.Duration
}

const contentionLasts = 2 * time.Second

type entry[T any] struct {
	item   T
	ticket *Ticket
	work   Work
}

func (l *line[T]) push(e entry[T]) {
	l.add(e.work.demand(1))
	tenant := e.work.Tenant
	following, waits := l.following[tenant]
	if !waits && l.items > 2*(l.turns.len()+1) {
		l.contention = contentionLasts
	}
	switch {
	case tenant == 0:
		l.turns.push(e)
	case !waits && l.following == nil:
		l.following = map[Tenant]*fifo[entry[T]]{tenant: nil}
		l.turns.push(e)
	case !waits:
		l.following[tenant] = nil
		l.turns.push(e)
	case following == nil:
		l.following[tenant] = &fifo[entry[T]]{items: []entry[T]{e}}
		l.backlogs++
	default:
		if following.len() == 0 {
			l.backlogs++
		}
		following.push(e)
	}
}

func (l *line[T]) pop(class Class) entry[T] {
	for {
		e := l.turns.pop()
		l.urgency -= e.work.demand(1).urgency
		if tenant := e.work.Tenant; tenant != 0 {
			if following := l.following[tenant]; following.len() > 0 {
				l.turns.push(following.pop())
				if following.len() == 0 {
					l.backlogs--
				}
			} else {
				delete(l.following, tenant)
			}
		}
		if e.ticket.class == class {
			e.ticket.class = 0
			l.drain.served++
			l.remove()
			return e
		}
	}
}

// remove counts an item that has left.
func (l *line[T]) remove() {
	l.items--
	if l.items == 0 {
		l.turns.clear()
		clear(l.following)
		l.urgency, l.backlogs, l.drain.emptied = 0, 0, true
	}
}

// hasQuiet reports whether a tenant without a backlog waits among the long backlogs of others.
func (l *line[T]) hasQuiet() bool { return l.turns.len() > l.backlogs && l.items > 8*l.turns.len() }

// ahead returns how many items would leave before a new one of a tenant.
func (l *line[T]) ahead(tenant Tenant) int {
	ahead := l.turns.len()
	// Its first item is about halfway through this round, and later rounds have at most the tenants that wait now.
	if following, waits := l.following[tenant]; waits {
		ahead += (1+following.len())*len(l.following) - len(l.following)/2
	}
	return min(ahead, l.items)
}

// fifo is a queue whose memory follows its length. The zero value is empty.
type fifo[T any] struct {
	items []T // from head on
	head  int
}

func (f *fifo[T]) len() int {
	if f == nil {
		return 0
	}
	return len(f.items) - f.head
}

func (f *fifo[T]) push(item T) { f.items = append(f.items, item) }

func (f *fifo[T]) pop() T {
	var zero T
	item := f.items[f.head]
	f.items[f.head] = zero
	f.head++
	if f.head >= 64 && 2*f.head >= len(f.items) {
		f.items, f.head = slices.Delete(f.items, 0, f.head), 0
	}
	return item
}

func (f *fifo[T]) clear() {
	clear(f.items[f.head:])
	f.items, f.head = f.items[:0], 0
}
