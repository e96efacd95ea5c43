package batcher

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// blame says who has caused the failure of a call.
type blame int

const (
	blameTurns   blame = iota // the same request would fail again
	blameSuspect              // probably the turns, since the service still answers; but it may have just restarted
	blameSlow                 // the time ran out while the service still answers
	blameService              // the service is restarting or overloaded
)

// callError is the failure of a call, or of one entity's part of the answer.
type callError struct {
	cause    error
	blame    blame
	entities int // that the failure concerns
	began    time.Time
	crashed  bool // the service took the call, and then stopped answering
}

func (e *callError) Error() string { return e.cause.Error() }

const (
	retryFor = 2 * time.Second // hides a restart of the service
	// A suspect turn fails after this many calls in a row with it alone. No turn is given up in fewer attempts.
	attempts = 3
	minPause = 20 * time.Millisecond
	maxPause = 250 * time.Millisecond
)

var (
	errDown  = errors.New("the service is down")
	errNewer = errors.New("the state is newer than the code")
)

func unavailable(cause error) error { return fmt.Errorf("the service is unavailable: %w", cause) }

// retrier is what the failed attempts of an entity have shown.
type retrier struct {
	maxEntities int
	failures    int
	strikes     int
	first       time.Time // when the first attempt failed
	timedOut    bool
	olders      int       // rounds of attempts that have met older code
	resends     int       // since the last description
	firstOlder  time.Time // when older code was first met
}

// turns submits an entity's turns until it has a result, or gives up.
func (rel *release) turns(ctx context.Context, e *contract.Entity) (*contract.Result, error) {
	t := retrier{maxEntities: contract.MaxCallTurns}
	if rel.target.Module {
		t.maxEntities = 1
	}
	for {
		r := &request{ctx: ctx, entity: *e, maxEntities: t.maxEntities, retry: t.failures > 0, timedOut: t.timedOut}
		suspected := rel.crashes.suspects(e)
		if suspected {
			r.maxEntities, r.entity.Turns = 1, e.Turns[:1]
		}
		result, err := rel.submit(r)
		if err == nil {
			if suspected {
				rel.crashes.clear(e)
			}
			return result, nil
		}
		switch failure, failed := errors.AsType[*callError](err); {
		case failed:
			result, err = t.after(rel, r, failure)
		case errors.Is(err, errShortCall):
			err = nil
		case errors.Is(err, errDown):
			err = rel.probe(ctx)
		case errors.Is(err, errNewer):
			err = t.afterOlderCode(ctx, rel, e)
		}
		if result != nil || err != nil {
			return result, err
		}
	}
}

// after handles a failed call. It returns neither a result nor an error if the request is to be tried again: with fewer
// other entities or, once it is alone, with fewer turns.
func (t *retrier) after(rel *release, r *request, f *callError) (*contract.Result, error) {
	if t.failures++; t.failures == 1 {
		t.first = time.Now()
	}
	t.timedOut = f.blame == blameSlow
	if f.crashed && rel.crashes.note(&r.entity, f.entities == 1 && len(r.entity.Turns) == 1) >= attempts {
		return rel.failTurn(&r.entity, fmt.Errorf("the service has stopped each time that it got this turn: %w",
			f.cause)), nil
	}
	if f.blame == blameService {
		t.strikes = 0
		if isTimeout(f.cause) || t.failures >= attempts && f.began.Sub(t.first) >= retryFor {
			rel.warn("calls to a service fail", "error", f.cause)
			return nil, unavailable(f.cause)
		}
	}
	half := func(n int) int {
		if isTimeout(f.cause) { // Bisecting would take a timeout for each step.
			return 1
		}
		return (n + 1) / 2
	}
	switch turns := len(r.entity.Turns); {
	case f.entities > 1:
		t.maxEntities = half(f.entities)
	case turns > 1:
		rel.shorten(r.entity.ID, half(turns))
	case f.blame == blameSlow:
		rel.warn("a turn of a service takes too long", "entity", r.entity.ID, "turn", r.entity.Turns[0].Name(),
			"error", f.cause)
		return nil, contract.Slow(unavailable(f.cause))
	case f.blame == blameTurns, f.blame == blameSuspect && t.strikes == attempts-1:
		return rel.failTurn(&r.entity, f.cause), nil
	case f.blame == blameSuspect:
		t.strikes, t.maxEntities = t.strikes+1, 1
		return nil, wait.For(r.ctx, minPause<<t.strikes)
	}
	if f.blame == blameService {
		return nil, wait.For(r.ctx, min(minPause*time.Duration(t.failures), maxPause))
	}
	return nil, nil
}

// failTurn returns the result of a turn that has failed in isolation.
func (rel *release) failTurn(e *contract.Entity, cause error) *contract.Result {
	rel.warn("a service cannot handle a turn", "entity", e.ID, "turn", e.Turns[0].Name(), "error", cause)
	result := contract.Failure(cause.Error())
	rel.report(Call{Target: &rel.target, Entities: []*contract.Entity{e}, Results: []*contract.Result{result}})
	return result
}

// prefix limits the turns of an entity for its next calls. Without it, each call behind a shortened one would fail
// again, until it was past the turn at fault.
type prefix struct{ turns, calls int }

const maxPrefixes = 4096

func (rel *release) shorten(id string, turns int) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	if len(rel.prefixes) >= maxPrefixes {
		clear(rel.prefixes)
	}
	rel.prefixes[id] = prefix{turns: turns, calls: contract.MaxEntityTurns}
}

// prefixOf returns the most turns that an entity may have in its next call; mu is held.
func (rel *release) prefixOf(id string) int {
	p, limited := rel.prefixes[id]
	if !limited {
		return min(contract.MaxEntityTurns, rel.maxTurns)
	}
	if p.calls--; p.calls > 0 {
		rel.prefixes[id] = p
	} else {
		delete(rel.prefixes, id)
	}
	return min(p.turns, rel.maxTurns)
}
