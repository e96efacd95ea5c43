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
	late    bool          // the last Tick
}

// Flow is the part of a Queue that belongs to one type.
type Flow[T any] struct {
	Service *Limit // nil unless a service runs the type's commands
	Store   *Limit // from Queue.AddStore; nil unless its work writes to a store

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
	// Turns is how many of the item's messages may share its call of a service.
	Turns int
	// Margin is the time that a request needs once it has begun. It is 0 unless the flow is congested, and then a
	// request with less time left counts as expired.
	Margin time.Duration
	// Place is the unit of the service's limit that the item holds, and has to release.
	Place Place
}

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
func (q *Queue[T]) Push(f *Flow[T], item T, t *Ticket, class Class) {
	if f.waiting == 0 {
		q.active = append(q.active, f)
		if !f.watched {
			f.watched, q.watched = true, append(q.watched, f)
		}
	}
	f.waiting++
	q.waiting++
	t.class = class
	f.lines[class].push(item, t)
}

// Promote moves an item to the end of a more urgent class, and reports whether it was waiting in a less urgent one.
func (q *Queue[T]) Promote(f *Flow[T], item T, t *Ticket, class Class) bool {
	if t.class == 0 || t.class >= class {
		return false
	}
	f.lines[t.class].remove()
	t.class = class
	f.lines[class].push(item, t)
	return true
}

// Ready reports whether Pop would return an item.
func (q *Queue[T]) Ready() bool {
	for _, f := range q.active {
		if q.next(f) != 0 {
			return true
		}
	}
	return false
}

// Pop removes the next item of the flow that has used the least time, among those that their limits admit.
func (q *Queue[T]) Pop() (g Grant[T], ok bool) {
	index := -1
	for i, f := range q.active {
		if index < 0 || f.used < g.Flow.used {
			if class := q.next(f); class != 0 {
				index, g.Flow, g.Class = i, f, class
			}
		}
	}
	if index < 0 {
		return g, false
	}
	f := g.Flow
	g.Item, g.Contended = f.lines[g.Class].pop(g.Class), len(q.active) > 1
	q.waiting--
	if f.waiting--; f.waiting == 0 {
		q.active = slices.Delete(q.active, index, index+1)
	}
	f.used = max(f.used, q.clock-maxLead)
	q.clock = max(q.clock, f.used)
	if g.Class == Background || f.lines[Background].waiting == 0 {
		f.passed = 0
	} else if g.Class == Caller {
		f.passed++
	}
	if f.lines[g.Class].drain.congested() {
		g.Margin = f.latency()
	}
	if f.Service != nil {
		g.Turns = f.Service.turns(f.waiting)
		g.Place = f.Service.Take(g.Class, 1)
	}
	return g, true
}

// next returns the class of a flow that may run now, or 0.
func (q *Queue[T]) next(f *Flow[T]) Class {
	if f.lines[Urgent].waiting > 0 {
		return Urgent
	}
	first, second := Caller, Background
	if f.passed >= backgroundShare-1 {
		first, second = second, first
	}
	for _, class := range [...]Class{first, second} {
		if f.lines[class].waiting > 0 && (f.Service == nil || f.Service.admits(class)) &&
			(f.Store == nil || f.Store.admits(class)) {
			return class
		}
	}
	return 0
}

// Charge adds to the time that a flow has used.
func (f *Flow[T]) Charge(d time.Duration) { f.used += d }

// Wasted takes back the grant of an item that has started nothing, so that it does not count towards the flow's speed.
func (f *Flow[T]) Wasted(class Class) { f.lines[class].drain.served-- }

// Waiting returns the number of a flow's items that wait in a class.
func (f *Flow[T]) Waiting(class Class) int { return f.lines[class].waiting }

// Wait predicts how long an item would wait that is pushed now. It includes half of the time inside the limits, which
// makes Refuses leave enough time for that. It is 0 unless the flow is congested.
func (q *Queue[T]) Wait(f *Flow[T], class Class) time.Duration {
	wait := f.lines[class].drain.wait(f.lines[class].waiting)
	if wait > 0 {
		wait += f.latency() / 2
	}
	return wait
}

// latency returns the time that a flow's work spends inside its limits.
func (f *Flow[T]) latency() (d time.Duration) {
	if f.Service != nil {
		d = f.Service.expectedLatency()
	}
	if f.Store != nil {
		d += f.Store.latency
	}
	return d
}

// Tick expires places, and measures how fast the flows move. It must be called about every 10 ms from a Push on, until
// it returns false for again. congested reports whether Wait may be above 0 for some flow.
func (q *Queue[T]) Tick(elapsed time.Duration) (congested, again bool) {
	for _, l := range q.stores {
		l.tick(elapsed)
	}
	late := elapsed >= congestedAfter
	suspended := late && !q.late // one gap, in which the process did not run, says nothing about a flow's speed
	q.late = late
	q.watched = slices.DeleteFunc(q.watched, func(f *Flow[T]) bool {
		if f.Service != nil {
			f.Service.tick(elapsed)
		}
		stalled := suspended || f.Service != nil && f.Service.stalled() || f.Store != nil && f.Store.stalled()
		settling := f.Service != nil && f.Service.settling() || f.Store != nil && f.Store.settling()
		f.watched = f.waiting > 0
		for _, l := range [...]*line[T]{&f.lines[Background], &f.lines[Caller]} {
			l.drain.tick(elapsed, l.waiting, stalled, settling)
			congested = congested || l.drain.congested()
			f.watched = f.watched || l.drain.standing > 0
		}
		return !f.watched
	})
	return congested, len(q.watched) > 0
}

// line is the items of one flow and class, in order. An item that was promoted leaves its entry behind. That entry is
// skipped, unless the item is back in the class by then, which only lets it run earlier.
type line[T any] struct {
	entries []entry[T] // from head on
	head    int
	waiting int
	drain   drain
}

type entry[T any] struct {
	item   T
	ticket *Ticket
}

func (l *line[T]) push(item T, t *Ticket) {
	l.entries = append(l.entries, entry[T]{item, t})
	l.waiting++
}

func (l *line[T]) pop(class Class) T {
	for {
		e := l.entries[l.head]
		l.entries[l.head] = entry[T]{}
		if l.head++; e.ticket.class == class {
			e.ticket.class = 0
			l.drain.served++
			l.remove()
			return e.item
		}
	}
}

// remove counts an item that has left, and frees the entries that are no longer needed.
func (l *line[T]) remove() {
	switch l.waiting--; {
	case l.waiting == 0:
		clear(l.entries[l.head:])
		l.entries, l.head, l.drain.emptied = l.entries[:0], 0, true
	case l.head >= 1024 && 2*l.head >= len(l.entries):
		l.entries, l.head = slices.Delete(l.entries, 0, l.head), 0
	}
}
