package projection

import (
	"cmp"
	"errors"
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

	// refusalBurst is how many calls in a row may be refused without a pause. It suffices to try each change of a call
	// alone. Further calls are refusalPause apart, because a receiver whose database is down refuses everything too.
	refusalBurst = 2 * maxChanges
	refusalPause = 100 * time.Millisecond
	// manyFragments is the number of fragments from which a queue is congested.
	manyFragments = 64
)

// batch is the marks of one call.
type batch struct {
	marks     []*mark
	due       time.Time // while it is parked
	tries     int       // that have failed since it has had a single mark
	err       error     // of the last of those
	delays    int       // how often in a row it was postponed
	depth     int       // how often it was divided
	retry     bool      // it is from sender.retries
	delivered uint64    // sender.delivered when it last failed
}

// refusedError is the failure of a call that the receiver's code has run. Any other failure counts as an outage.
type refusedError struct{ error }

func isRefusal(err error) bool {
	_, ok := errors.AsType[refusedError](err)
	return ok
}

// queue decides which marks to send next. It has no clock and does no I/O.
//
// A batch that fails is divided into two fragments, until a change that the receiver always refuses waits alone, with
// its own backoff. Four kinds of batches take turns: new marks; the least divided fragment, so that good changes soon
// get past many bad ones; the most divided one, so that bad ones leave the memory; and parked batches. While all calls
// fail, they are spaced out, which also bounds how many batches an outage breaks up.
type queue struct {
	fresh     []*mark
	freshAt   time.Time // when those are due, even if they are few
	fragments []*batch  // by depth
	parked    []*batch  // by due
	turn      int       // which kind was taken last

	burst     int // how many refusals cause no pause
	refusals  int // of calls, since the last success
	failures  int // of calls for other reasons, in a row
	notBefore time.Time
}

func (q *queue) add(m *mark, now time.Time) {
	if len(q.fresh) == 0 {
		q.freshAt = now.Add(linger)
	}
	q.fresh = append(q.fresh, m)
}

func (q *queue) empty() bool { return len(q.fresh)+len(q.fragments)+len(q.parked) == 0 }

func (q *queue) congested() bool { return len(q.fragments) >= manyFragments }

// take returns the next batch, or nil if none is due.
func (q *queue) take(now time.Time) (b *batch) {
	for i := 0; i < 4 && b == nil && !now.Before(q.notBefore); i++ {
		q.turn = (q.turn + 1) % 4
		switch n := min(len(q.fresh), maxChanges); {
		case q.turn == 0 && (n == maxChanges || n > 0 && !now.Before(q.freshAt)):
			b = &batch{marks: slices.Clone(q.fresh[:n])}
			clear(q.fresh[:n])
			q.fresh = q.fresh[n:]
		case q.turn == 1 && len(q.fragments) > 0:
			b, q.fragments = q.fragments[len(q.fragments)-1], q.fragments[:len(q.fragments)-1]
		case q.turn == 2 && len(q.fragments) > 0:
			b, q.fragments[0], q.fragments = q.fragments[0], nil, q.fragments[1:]
		case q.turn == 3 && len(q.parked) > 0 && !now.Before(q.parked[0].due):
			b, q.parked = q.parked[0], q.parked[1:]
		}
	}
	if b != nil && q.failures >= maxCalls {
		q.notBefore = now.Add(min(10*time.Millisecond<<min(q.failures-maxCalls, 10), maxPause))
	} else if b != nil && q.refusals > q.burst {
		q.notBefore = now.Add(refusalPause)
	}
	return b
}

// called records the outcome of a call.
func (q *queue) called(err error) {
	switch {
	case err == nil:
		q.failures, q.refusals, q.notBefore = 0, 0, time.Time{}
	case isRefusal(err):
		q.failures, q.refusals = 0, q.refusals+1
	default:
		q.failures++
	}
}

// failed takes back a batch whose call has failed.
func (q *queue) failed(b *batch, err error, now time.Time) {
	if len(b.marks) < 2 {
		q.backOff(b, err, now)
		return
	}
	smaller, larger := divide(b.marks)
	q.addFragment(larger, b.depth+1)
	q.addFragment(smaller, b.depth+1)
}

func (q *queue) addFragment(marks []*mark, depth int) {
	i := sort.Search(len(q.fragments), func(i int) bool { return q.fragments[i].depth > depth })
	q.fragments = slices.Insert(q.fragments, i, &batch{marks: marks, depth: depth})
}

// divide sorts two or more marks, and cuts them where their IDs have the least in common, as near to the middle as
// that allows. So it separates tenants first, and then entities.
func divide(marks []*mark) (smaller, larger []*mark) {
	slices.SortFunc(marks, func(a, b *mark) int { return cmp.Compare(a.id, b.id) })
	shared := func(i int) (n int) {
		for a, b := marks[i-1].id, marks[i].id; n < min(len(a), len(b)) && a[n] == b[n]; {
			n++
		}
		return n
	}
	cut := 1
	for i := 2; i < len(marks); i++ {
		if cmp.Or(shared(i)-shared(cut), i+cut-len(marks)) < 0 {
			cut = i
		}
	}
	if 2*cut > len(marks) {
		return marks[cut:], marks[:cut:cut]
	}
	return marks[:cut:cut], marks[cut:]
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
	q.fragments, q.parked = slices.DeleteFunc(q.fragments, emptied), slices.DeleteFunc(q.parked, emptied)
}
