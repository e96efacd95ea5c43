package faultsim

import "math/bits"

// event is something that will happen at a virtual time. Where proc is set it happens inside
// that process: not at all once the process is dead, and late while it is stopped by SIGSTOP.
type event struct {
	at   int64 // virtual nanoseconds
	proc *process
	do   func()
}

// queue is a binary heap of events ordered by time, then by when they were scheduled, so that the order is total.
// The heap holds only small keys without pointers, which are cheap to move.
type queue struct {
	heap   []eventKey
	events []event
	free   []uint32 // unused indexes of events
	pushed uint64
}

type eventKey struct {
	at    uint64 // with the sign bit flipped, so that the unsigned order is that of the times
	order uint64 // the sequence number in the upper half, the index in queue.events in the lower
}

// before returns 1 if k comes before o, and 0 otherwise. It has no branch, because the outcome is unpredictable.
func (k eventKey) before(o eventKey) int {
	_, borrow := bits.Sub64(k.order, o.order, 0)
	_, borrow = bits.Sub64(k.at, o.at, borrow)
	return int(borrow)
}

func (q *queue) push(e event) {
	index := uint32(len(q.events))
	if n := len(q.free); n > 0 {
		index, q.free = q.free[n-1], q.free[:n-1]
		q.events[index] = e
	} else {
		q.events = append(q.events, e)
	}
	q.pushed++
	q.heap = append(q.heap, eventKey{})
	q.siftUp(len(q.heap)-1, eventKey{at: uint64(e.at) ^ 1<<63, order: q.pushed<<32 | uint64(index)})
}

// siftUp puts k at position i or above.
func (q *queue) siftUp(i int, k eventKey) {
	h := q.heap
	for i > 0 && k.before(h[(i-1)/2]) == 1 {
		h[i] = h[(i-1)/2]
		i = (i - 1) / 2
	}
	h[i] = k
}

// pop moves the gap at the root down to a leaf, and fills it with the last key.
func (q *queue) pop() event {
	h, last := q.heap, len(q.heap)-1
	index, i := uint32(h[0].order), 0
	for child := 1; child < last; child = 2*i + 1 {
		child += h[child+1].before(h[child])
		h[i] = h[child]
		i = child
	}
	q.siftUp(i, h[last])
	q.heap, q.free = h[:last], append(q.free, index)
	return q.events[index]
}
