package admission

import "time"

// event is a step of the model. Events of the same time happen in the order of their numbers.
type event struct {
	at     time.Duration
	number int
	do     func()
}

// eventQueue is two sorted lists, each with its insertions near its end. That is much cheaper than a heap.
type eventQueue struct {
	timers []event     // the next one last: they are few, and most are due soon
	calls  fifo[event] // the next one first: there can be thousands, which end roughly in order
	count  int
}

func (q *eventQueue) addTimer(at time.Duration, do func()) {
	q.count++
	q.timers = append(q.timers, event{})
	i := len(q.timers) - 1
	for ; i > 0 && q.timers[i-1].at <= at; i-- {
		q.timers[i] = q.timers[i-1]
	}
	q.timers[i] = event{at, q.count, do}
}

func (q *eventQueue) addCall(end time.Duration, do func()) {
	q.count++
	q.calls.push(event{})
	calls := q.calls.items[q.calls.head:]
	i := len(calls) - 1
	for ; i > 0 && calls[i-1].at > end; i-- {
		calls[i] = calls[i-1]
	}
	calls[i] = event{end, q.count, do}
}

// pop removes the next event if it is before a time. There is always a timer.
func (q *eventQueue) pop(before time.Duration) (e event, ok bool) {
	e = q.timers[len(q.timers)-1]
	if q.calls.len() > 0 {
		c := &q.calls.items[q.calls.head]
		if c.at < before && (c.at < e.at || c.at == e.at && c.number < e.number) {
			return q.calls.pop(), true
		}
	}
	if e.at < before {
		q.timers = q.timers[:len(q.timers)-1]
	}
	return e, e.at < before
}

// freeList recycles objects, whose allocation would take much of the model's time.
type freeList[T any] []*T

func (l *freeList[T]) put(v *T) { *l = append(*l, v) }

// get returns a new object, or one as it was put.
func (l *freeList[T]) get() *T {
	if len(*l) == 0 {
		return new(T)
	}
	v := (*l)[len(*l)-1]
	*l = (*l)[:len(*l)-1]
	return v
}
