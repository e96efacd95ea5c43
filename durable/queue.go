package durable

import "container/heap"

// queue is a heap of the work that waits for an attempt, by time and then by number.
type queue struct {
	heap    []*sending
	running int
}

// first returns the work that is next, or nil if there is none or too much is in flight.
func (q *queue) first() *sending {
	if len(q.heap) == 0 || q.running >= maxInFlight {
		return nil
	}
	return q.heap[0]
}

// ready returns the work that can be attempted now, or nil.
func (q *queue) ready(now int64) *sending {
	if s := q.first(); s != nil && reached(s.next, now) {
		return s
	}
	return nil
}

func (q *queue) begin(s *sending) {
	q.take(s)
	s.running = true
	q.running++
}

// take removes work from the heap, or ends its attempt.
func (q *queue) take(s *sending) {
	if s.index > 0 {
		heap.Remove(q, s.index-1)
	}
	if s.running {
		s.running = false
		q.running--
	}
}

func (q *queue) wakeAll() {
	for _, s := range q.heap {
		s.next = 0
	}
	heap.Init(q)
}

// Len implements heap.Interface, as do the following methods.
func (q *queue) Len() int { return len(q.heap) }

func (q *queue) Less(i, j int) bool {
	a, b := q.heap[i], q.heap[j]
	return a.next < b.next || a.next == b.next && a.number < b.number
}

func (q *queue) Swap(i, j int) {
	q.heap[i], q.heap[j] = q.heap[j], q.heap[i]
	q.heap[i].index, q.heap[j].index = i+1, j+1
}

func (q *queue) Push(x any) {
	s := x.(*sending)
	q.heap = append(q.heap, s)
	s.index = len(q.heap)
}

func (q *queue) Pop() any {
	last := len(q.heap) - 1
	s := q.heap[last]
	q.heap[last], q.heap, s.index = nil, q.heap[:last], 0
	return s
}
