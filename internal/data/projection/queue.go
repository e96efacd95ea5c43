package projection

import (
	"slices"
	"sort"
	"time"
)

// The limits of a feed on one node.
const (
	maxCalls     = 4
	maxChanges   = 500     // of a call
	maxCallBytes = 4 << 20 // unless it has only one change

	// linger is how long a change waits for others to share its call.
	linger = 250 * time.Millisecond
	// maxPause bounds the time between two calls while all fail, and maxBackoff that between two tries of one change.
	maxPause   = 2 * time.Second
	maxBackoff = 30 * time.Second
)

// batch is the marks of one call.
type batch struct {
	marks  []*mark
	due    time.Time // while it is parked
	tries  int       // that have failed since it has had a single mark
	err    error     // of the last of those
	delays int       // how often in a row it was postponed
}

// queue decides which marks to send next. It has no clock and does no I/O.
//
// A batch that fails is halved, depth first, so a change that the receiver always refuses soon waits alone, with its
// own backoff. New marks, halves and parked batches take turns. While all calls fail, they are spaced out, which also
// bounds how many batches an outage breaks up.
type queue struct {
	fresh   []*mark
	freshAt time.Time // when those are due, even if they are few
	halves  []*batch  // a stack
	parked  []*batch  // by due
	turn    int       // which of the three was taken last

	failures  int // of calls, in a row
	notBefore time.Time
}

func (q *queue) add(m *mark, now time.Time) {
	if len(q.fresh) == 0 {
		q.freshAt = now.Add(linger)
	}
	q.fresh = append(q.fresh, m)
}

func (q *queue) empty() bool { return len(q.fresh)+len(q.halves)+len(q.parked) == 0 }

// take returns the next batch, or nil if none is due.
func (q *queue) take(now time.Time) (b *batch) {
	for i := 0; i < 3 && b == nil && !now.Before(q.notBefore); i++ {
		q.turn = (q.turn + 1) % 3
		switch n := min(len(q.fresh), maxChanges); {
		case q.turn == 0 && (n == maxChanges || n > 0 && !now.Before(q.freshAt)):
			b = &batch{marks: slices.Clone(q.fresh[:n])}
			clear(q.fresh[:n])
			q.fresh = q.fresh[n:]
		case q.turn == 1 && len(q.halves) > 0:
			b, q.halves = q.halves[len(q.halves)-1], q.halves[:len(q.halves)-1]
		case q.turn == 2 && len(q.parked) > 0 && !now.Before(q.parked[0].due):
			b, q.parked = q.parked[0], q.parked[1:]
		}
	}
	if b != nil && q.failures >= maxCalls {
		q.notBefore = now.Add(min(10*time.Millisecond<<min(q.failures-maxCalls, 10), maxPause))
	}
	return b
}

func (q *queue) succeeded() { q.failures, q.notBefore = 0, time.Time{} }

// failed takes back a batch whose call has failed.
func (q *queue) failed(b *batch, err error, now time.Time) {
	q.failures++
	if half := len(b.marks) / 2; half > 0 {
		q.halves = append(q.halves, &batch{marks: b.marks[half:]}, &batch{marks: b.marks[:half:half]})
	} else {
		q.backOff(b, err, now)
	}
}

// backOff parks a single mark that has failed.
func (q *queue) backOff(b *batch, err error, now time.Time) {
	b.tries, b.err = b.tries+1, err
	q.park(b, now.Add(min(time.Second<<min(b.tries-1, 10), maxBackoff)))
}

func (q *queue) park(b *batch, until time.Time) {
	if len(b.marks) > 0 {
		b.due = until
		i := sort.Search(len(q.parked), func(i int) bool { return q.parked[i].due.After(until) })
		q.parked = slices.Insert(q.parked, i, b)
	}
}

// remove drops the marks that match.
func (q *queue) remove(match func(*mark) bool) {
	emptied := func(b *batch) bool {
		b.marks = slices.DeleteFunc(b.marks, match)
		return len(b.marks) == 0
	}
	q.fresh = slices.DeleteFunc(q.fresh, match)
	q.halves, q.parked = slices.DeleteFunc(q.halves, emptied), slices.DeleteFunc(q.parked, emptied)
}
