package batcher

import (
	"context"
	"slices"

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

// callerShare is how many turns of callers go before each alarm or answer, while both wait.
const callerShare = 9

// queue has the requests that wait for a call. Callers that retry go before other callers.
type queue struct {
	retries, callers, background []*request
	credit                       int // turns of callers that have gone before the waiting alarms and answers
}

func (q *queue) len() int { return len(q.retries) + len(q.callers) + len(q.background) }

func (q *queue) push(r *request) {
	switch {
	case r.entity.Turns[0].Command == "":
		q.background = append(q.background, r)
	case r.retry:
		q.retries = append(q.retries, r)
	default:
		q.callers = append(q.callers, r)
	}
}

// next returns the list whose first request is next, or nil.
func (q *queue) next() *[]*request {
	switch {
	case len(q.background) > 0 && q.credit >= callerShare:
		return &q.background
	case len(q.retries) > 0:
		return &q.retries
	case len(q.callers) > 0:
		return &q.callers
	case len(q.background) > 0:
		return &q.background
	}
	return nil
}

// take removes the requests for one call. It drops those whose context has ended.
func (q *queue) take(maxTurns int) (batch []*request) {
	turns, size, maxEntities := 0, 0, maxTurns
	for list := q.next(); list != nil && size < contract.CallBytes; list = q.next() {
		r := (*list)[0]
		wanted, n := r.ctx.Err() == nil, len(r.entity.Turns)
		if wanted && batch != nil && (turns+n > maxTurns || len(batch) >= min(maxEntities, r.maxEntities)) {
			break
		}
		(*list)[0], *list = nil, (*list)[1:]
		if !wanted {
			continue
		}
		batch, turns, size, maxEntities = append(batch, r), turns+n, size+r.size, min(maxEntities, r.maxEntities)
		switch {
		case len(q.background) == 0:
			q.credit = 0
		case list == &q.background:
			q.credit = max(q.credit-callerShare, 0)
		default:
			q.credit += n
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
