package batcher

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/service/contract"
)

// request is one attempt at the first turns of an entity.
type request struct {
	ctx         context.Context
	entity      contract.Entity
	size        int  // estimated bytes
	maxEntities int  // in its call
	retry       bool // it has been in a call that failed
	timedOut    bool // that call timed out

	done   chan struct{} // closed once result or err is set; nil if the request was not queued
	result *contract.Result
	err    error
}

var errExpired = errors.New(admission.Expired)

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
	backgroundCalls              int // under way
	sizes                        callSizes
	wasBackground                bool // the latest call
}

func (q *queue) len() int { return len(q.retries) + len(q.callers) + len(q.background) }

func (q *queue) push(r *request) {
	switch {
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

// began and ended count a call.
func (q *queue) began(first *request) {
	if q.wasBackground = first.entity.Background; q.wasBackground {
		q.backgroundCalls++
	}
}

func (q *queue) ended(first *request) {
	if first.entity.Background {
		q.backgroundCalls--
	}
}

// take removes the requests for the next call, and counts that call. It returns nil if there is none.
func (q *queue) take(maxTurns, window int) (batch []*request) {
	if q.backgroundCalls == 0 && !q.wasBackground {
		batch = q.takeFrom(maxTurns, &q.background)
	}
	if batch == nil {
		batch = q.takeFrom(maxTurns, &q.retries, &q.callers)
	}
	if batch == nil && q.allowsBackground(window) {
		batch = q.takeFrom(maxTurns, &q.background)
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
				wanted, r.err = false, errExpired
				close(r.done)
			}
			if wanted {
				full += q.sizes.share(r)
			}
			fits := turns+n <= maxTurns && full <= 1.001 && len(batch) < min(maxEntities, r.maxEntities)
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

// fail ends the requests that match, or all if match is nil.
func (q *queue) fail(err error, match func(*request) bool) {
	for _, list := range []*[]*request{&q.retries, &q.callers, &q.background} {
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
