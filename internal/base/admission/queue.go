package admission

import (
	"slices"
	"time"
)

// Queue holds the entities of a node that have work, until a worker is free and their type's limits admit them. The
// zero value is empty.
type Queue[T any] struct {
	stores  []*Limit
	active  []*Flow[T] // those with waiting items
	watched []*Flow[T] // those that Tick has to measure
	waiting int
	clock   time.Duration // the highest Flow.used that was chosen
	delay   time.Duration // of recent ticks
	late    bool          // the last Tick
}

// Flow is the part of a Queue that belongs to one type.
type Flow[T any] struct {
	Service *Limit // nil unless a service runs the type's commands
	Store   *Limit // from Queue.AddStore; nil unless its work writes to a store
	// Workers limits the items that run, unless it is nil. The owner of the queue takes and releases its places.
	Workers *Limit

	lines   [classes]line[T]
	waiting int
	used    time.Duration // of the workers, while other flows were waiting
	passed  int           // callers that have gone ahead of waiting background work
	watched bool
}

// Ticket is where an item waits. The zero value is in no queue. Each item has one, which only its Queue touches.
type Ticket struct{ class Class }

// Grant is an item's permission to run.
type Grant[T any] struct {
	Item  T
	Flow  *Flow[T]
	Class Class
	// Contended is set if other flows are waiting. The time that the item takes must then be charged.
	Contended bool
	// Margin is the time that a request needs once it has begun, or 0 without overload. One with less time left counts
	// as expired, because younger ones can keep the resource busy instead.
	Margin time.Duration
	// Place is the unit of the service's limit that the item holds, and has to release.
	Place Place
}

// TickEvery is the interval of Queue.Tick. Ticks that are late by busyDelay on average show that the node's processors
// are saturated.
const TickEvery, busyDelay = 10 * time.Millisecond, 15 * time.Millisecond

// maxLead bounds how far a flow that has not run can fall behind the others, and so how long it may then run alone.
const maxLead = 10 * time.Millisecond

// AddStore returns a limit for the flows that write to one store.
func (q *Queue[T]) AddStore() *Limit {
	l := NewStoreLimit()
	q.stores = append(q.stores, l)
	return l
}

// Len returns the number of waiting items.
func (q *Queue[T]) Len() int { return q.waiting }

// Push adds an item that is not waiting.
func (q *Queue[T]) Push(f *Flow[T], item T, t *Ticket, class Class, w Work) {
	if f.waiting == 0 {
		q.active = append(q.active, f)
		if !f.watched {
			f.watched, q.watched = true, append(q.watched, f)
		}
	}
	f.waiting++
	q.waiting++
	t.class = class
	f.lines[class].push(entry[T]{item, t, w})
}

// Promote moves an item to the end of a more urgent class, and reports whether it was waiting in a less urgent one.
func (q *Queue[T]) Promote(f *Flow[T], item T, t *Ticket, class Class, w Work) bool {
	if t.class == 0 || t.class >= class {
		return false
	}
	f.lines[t.class].remove()
	t.class = class
	f.lines[class].push(entry[T]{item, t, w})
	return true
}

// Ready reports whether Pop would return an item.
func (q *Queue[T]) Ready() bool {
	for _, f := range q.active {
		if f.next() != 0 {
			return true
		}
	}
	return false
}

// Pop removes the next item of the flow that has used the least time, among those that their limits admit.
func (q *Queue[T]) Pop() (g Grant[T], ok bool) {
	if q.waiting == 0 {
		return g, false
	}
	index := -1
	for i, f := range q.active {
		if index < 0 || f.used < g.Flow.used {
			if class := f.next(); class != 0 {
				index, g.Flow, g.Class = i, f, class
			}
		}
	}
	if index < 0 {
		return g, false
	}
	f, l := g.Flow, &g.Flow.lines[g.Class]
	e := l.pop(g.Class)
	g.Item, g.Contended = e.item, len(q.active) > 1
	q.waiting--
	f.waiting--
	if f.waiting == 0 {
		q.active = slices.Delete(q.active, index, index+1)
	}
	f.used = max(f.used, q.clock-maxLead)
	q.clock = max(q.clock, f.used)
	if g.Class == Background || f.lines[Background].items == 0 {
		f.passed = 0
	} else if g.Class == Caller {
		f.passed++
	}
	g.Margin = f.margin(l, e.work)
	if f.Store != nil { // a record does not tell its caller's timeout
		f.Store.round.waiting.add(e.work.demand(1))
	}
	if f.Service != nil {
		g.Place = f.Service.Take(1)
		if g.Class == Caller {
			g.Place.caller = true
			f.Service.callers++
		}
	}
	return g, true
}

// next returns the class that may run now, or 0.
func (f *Flow[T]) next() Class {
	quiet := f.lines[Caller].hasQuiet()
	switch {
	case f.lines[Urgent].items > 0:
		return Urgent
	case f.Workers != nil && !f.Workers.admits(false), f.Store != nil && !f.Store.admits(quiet):
		return 0
	}
	callers, background := f.lines[Caller].items > 0, f.lines[Background].items > 0
	if f.Service != nil && !f.Service.admits(quiet) {
		// Callers always get a few places, so that background work cannot keep them out.
		callers, background = callers && f.Service.callers < min(f.Service.floor, f.Service.size), false
	}
	switch {
	case background && (!callers || f.passed >= backgroundShare-1):
		return Background
	case callers:
		return Caller
	}
	return 0
}

// Charge adds to the time that a flow has used.
func (f *Flow[T]) Charge(d time.Duration) { f.used += d }

// Waiting returns the number of a flow's items that wait in a class.
func (f *Flow[T]) Waiting(class Class) int { return f.lines[class].items }

// demand returns the flow's waiting work, except for what is urgent.
func (f *Flow[T]) demand() demand {
	d := f.lines[Caller].demand
	d.add(f.lines[Background].demand)
	d.skewed = f.lines[Caller].contention > 0 || f.lines[Background].items > 0
	d.refusing = f.lines[Caller].drain.refusing > 0 || f.lines[Background].drain.refusing > 0
	return d
}

// Tick adapts the limits, and measures how fast the flows move. It must be called every TickEvery from a Push on,
// until it returns false for again. overloaded reports whether Wait may be above 0 for some flow.
func (q *Queue[T]) Tick(elapsed time.Duration) (overloaded, again bool) {
	q.delay += (min(elapsed, 6*TickEvery) - TickEvery - q.delay) / 8 // one pause is not enough
	late := elapsed >= standingAfter
	if late && !q.late { // one gap, in which the process did not run, says nothing about a speed
		elapsed = 0
	}
	q.late = late
	for _, l := range q.stores {
		var waiting demand
		for _, f := range q.watched {
			if f.Store == l {
				waiting.add(f.demand())
			}
		}
		waiting.busy = q.delay > busyDelay
		again = l.tick(elapsed, waiting) || again
	}
	q.watched = slices.DeleteFunc(q.watched, func(f *Flow[T]) bool {
		throttled, saturated := f.limited()
		if w := f.Workers; w != nil { // without demand: too many workers would delay the whole node
			w.tick(elapsed, demand{signals: signals{busy: true}})
		}
		f.watched = f.Service != nil && f.Service.tick(elapsed, f.demand()) || f.waiting > 0
		for _, l := range [...]*line[T]{&f.lines[Background], &f.lines[Caller]} {
			l.drain.tick(elapsed, l.items, throttled, saturated, f.stay())
			l.shortest = 0
			if l.items <= l.turns.len() {
				l.contention = max(l.contention-elapsed, 0)
			}
			f.watched = f.watched || l.drain.measured || l.drain.refusing > 0 // until it is reset
			overloaded = overloaded || l.drain.measured && !throttled
		}
		return !f.watched
	})
	return overloaded, again || len(q.watched) > 0
}
