package batcher

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// request is one attempt at the first turns of an entity.
type request struct {
	ctx         context.Context
	entity      contract.Entity
	size        int  // estimated bytes
	maxEntities int  // in its call
	retry       bool // it has been in a call that failed
	timedOut    bool // that call timed out
	suspicion   suspicion
	timeout     time.Duration // of its call, if it is the first

	done   chan struct{} // closed once result or err is set; nil if the request was not queued
	result *contract.Result
	err    error
}

// expired reports whether the caller of the first turn has stopped waiting.
func (r *request) expired() bool {
	return !r.entity.StartBy.IsZero() && time.Now().After(r.entity.StartBy)
}

// cut keeps the turns that fit into a call: at least one, and at most limit.
func (r *request) cut(limit int) {
	turns := r.entity.Turns
	r.entity.Turns = nil
	r.size = r.entity.Size()
	n := 0
	for n < min(limit, len(turns)) && (n == 0 || r.size < contract.CallBytes) {
		r.size += turns[n].Size()
		n++
	}
	r.entity.Turns = turns[:n]
}

// queue has the requests that wait for a call. The runtime admits only as many as the service can run soon, and decides
// their shares. So the queue only keeps callers and background work out of each other's way: they share no call, and
// neither can take all calls while the other waits. Callers that retry go before other callers.
type queue struct {
	retries, callers, background []*request
	suspects                     [2][]*request // by suspicion; see suspects.go
	backgroundCalls              int           // under way
	suspectCalls                 int           // of those
	sizes                        admission.CallSizes
	suspectBegan, othersUntil    time.Time
	wasSuspect                   bool // the latest call, not counting callers while other background work waits
	wasBackground                bool // the latest call
}

func (q *queue) lists() []*[]*request {
	return []*[]*request{&q.retries, &q.callers, &q.background, &q.suspects[0], &q.suspects[1]}
}

func (q *queue) len() (n int) {
	for _, list := range q.lists() {
		n += len(*list)
	}
	return n
}

func (q *queue) push(r *request) {
	switch {
	case r.suspicion != unsuspected:
		q.suspects[r.suspicion-1] = append(q.suspects[r.suspicion-1], r)
	case r.entity.Background:
		q.background = append(q.background, r)
	case r.retry:
		q.retries = append(q.retries, r)
	default:
		q.callers = append(q.callers, r)
	}
}

// allowsBackground reports whether a call may begin for background work, which leaves one of several calls free.
func (q *queue) allowsBackground(window int) bool { return q.backgroundCalls < max(window-1, 1) }

// allowsSuspect reports whether a call may begin for a suspect.
func (q *queue) allowsSuspect(window int) bool {
	return q.allowsBackground(window) && q.suspectCalls < max(window/2, 1)
}

// allows reports whether a call may begin for a request.
func (q *queue) allows(r *request, window int) bool {
	if r.suspicion != unsuspected {
		return q.allowsSuspect(window)
	}
	return !r.entity.Background || q.allowsBackground(window)
}

// began and ended count a call.
func (q *queue) began(first *request) {
	if q.wasBackground = first.entity.Background; q.wasBackground {
		q.backgroundCalls++
	}
	if first.suspicion != unsuspected {
		q.suspectCalls++
		q.suspectBegan = time.Now()
	}
	if first.entity.Background || len(q.background) == 0 {
		q.wasSuspect = first.suspicion != unsuspected
	}
}

func (q *queue) ended(first *request) {
	if first.entity.Background {
		q.backgroundCalls--
	}
	if first.suspicion != unsuspected {
		q.suspectCalls--
		q.othersUntil = time.Now().Add(time.Since(q.suspectBegan))
	}
}

// take removes the requests for the next call, and counts that call. It returns nil if there is none.
func (q *queue) take(maxTurns, window int) (batch []*request) {
	// Suspects and other background work each get a call in turn, and beyond that what callers leave.
	// With few calls, the others first get as much time as the last suspect has taken.
	othersFirst := window == 1 && q.wasBackground && len(q.retries)+len(q.callers) > 0 ||
		window <= 2 && time.Now().Before(q.othersUntil)
	if q.suspectCalls == 0 && !q.wasSuspect && !othersFirst && q.allowsSuspect(window) {
		batch = q.takeFrom(1, &q.suspects[0], &q.suspects[1])
	}
	if batch == nil && q.backgroundCalls == q.suspectCalls && !q.wasBackground && q.allowsBackground(window) {
		batch = q.takeFrom(maxTurns, &q.background)
	}
	if batch == nil {
		batch = q.takeFrom(maxTurns, &q.retries, &q.callers)
	}
	if batch == nil && q.allowsBackground(window) {
		batch = q.takeFrom(maxTurns, &q.background)
	}
	if batch == nil && q.allowsSuspect(window) {
		batch = q.takeFrom(1, &q.suspects[0], &q.suspects[1])
	}
	if batch != nil {
		q.began(batch[0])
	}
	return batch
}

// takeFrom removes the first requests that fit into a call. It drops those that have expired or
// whose context has ended.
func (q *queue) takeFrom(maxTurns int, lists ...*[]*request) (batch []*request) {
	turns, size, maxEntities, full := 0, 0, maxTurns, 0.0
	for _, list := range lists {
		for len(*list) > 0 && size < contract.CallBytes {
			r := (*list)[0]
			wanted, n := r.ctx.Err() == nil, len(r.entity.Turns)
			if wanted && r.expired() {
				wanted, r.err = false, admission.ErrExpired
				close(r.done)
			}
			if wanted {
				full += q.share(r)
			}
			most := min(maxTurns, cmp.Or(r.entity.CallTurns, maxTurns))
			fits := turns+n <= most && full <= 1.001 && len(batch) < min(maxEntities, r.maxEntities)
			if wanted && batch != nil && !fits {
				return batch
			}
			if (*list)[0], *list = nil, (*list)[1:]; wanted {
				batch, turns, size = append(batch, r), turns+n, size+r.size
				maxEntities = min(maxEntities, r.maxEntities)
			}
		}
	}
	return batch
}

// share returns the part of a call that a request takes, going by the commands' earlier calls.
func (q *queue) share(r *request) (part float64) {
	if !r.entity.Unproven || r.entity.Background { // background work that times out goes on as suspects
		return 0
	}
	var left time.Duration
	if !r.entity.StartBy.IsZero() {
		left = max(time.Until(r.entity.StartBy), 1)
	}
	for i := range r.entity.Turns {
		part += q.sizes.Share(r.entity.Turns[i].Name(), left)
	}
	return part
}

// learn takes in an answered call.
func (q *queue) learn(call []*request, took, timeout time.Duration) {
	turns := make(map[string]int, 4)
	for _, r := range call {
		for i := range r.entity.Turns {
			turns[r.entity.Turns[i].Name()]++
		}
	}
	q.sizes.Learn(turns, took, timeout)
}

// fail ends the requests that match, or all if match is nil.
func (q *queue) fail(err error, match func(*request) bool) {
	for _, list := range q.lists() {
		*list = slices.DeleteFunc(*list, func(r *request) bool {
			if match != nil && !match(r) {
				return false
			}
			r.err = err
			close(r.done)
			return true
		})
	}
}
