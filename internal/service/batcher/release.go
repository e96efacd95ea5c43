package batcher

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// release is a target with its queue and its health. New code starts with neither the outage nor the limits of the old.
type release struct {
	*Batcher
	target  Target
	life    context.Context // ends when the release is retired
	end     context.CancelFunc
	wake    chan struct{} // asks the monitor for a description
	drained chan struct{}
	desc    atomic.Pointer[contract.Description]
	fuel    fuelMeter
	crashes crashes
	misses  misses

	commands  *commandCounters
	reconnect atomic.Bool // see changeReplica

	mu       sync.Mutex
	queue    queue
	calls    int // with turns, under way
	window   int // the most calls: 0 during an outage, and then doubled by each answer
	maxTurns int // in a call: lowered by a timeout, and doubled by quick answers
	prefixes map[string]prefix
	suspects suspects
	holds    int // effects under way, and the monitor
	retired  bool
	newest   int // the highest version that was seen lately
	newestAt time.Time
	// gather is the Gather of the latest request. gathering is set while free calls wait for that long.
	gather    time.Duration
	gathering bool
	health
}

func newRelease(b *Batcher, t Target) *release {
	rel := &release{
		Batcher: b, target: t, wake: make(chan struct{}, 1), drained: make(chan struct{}), fuel: newFuelMeter(t.Turns),
		maxTurns: contract.MaxCallTurns, prefixes: map[string]prefix{}, holds: 1, commands: newCommandCounters(),
		queue:  queue{sizes: admission.CallSizes{}},
		health: health{described: make(chan struct{}), settled: make(chan struct{})},
	}
	rel.settle = sync.OnceFunc(func() { close(rel.settled) })
	rel.life, rel.end = context.WithCancel(b.ctx)
	if rel.desc.Store(t.Description); t.Description != nil {
		rel.window = b.cfg.Calls
	}
	return rel
}

// retire sends the queued requests back, and refuses new ones.
func (rel *release) retire() <-chan struct{} {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	if !rel.retired {
		rel.retired = true
		rel.end()
		rel.queue.fail(errReplaced, nil)
		rel.checkDrained()
	}
	return rel.drained
}

// checkDrained is called with mu held, after retired was set or a count was lowered.
func (rel *release) checkDrained() {
	if rel.retired && rel.calls+rel.holds == 0 {
		close(rel.drained)
	}
}

// hold keeps the code open until letGo is called. It fails if the release is retired.
func (rel *release) hold() bool {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	if !rel.retired {
		rel.holds++
	}
	return !rel.retired
}

func (rel *release) letGo() {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	rel.holds--
	rel.checkDrained()
}

// submit makes one attempt at a request. It returns a result, a *callError, or another error if no call was made.
func (rel *release) submit(r *request) (*contract.Result, error) {
	rel.mu.Lock()
	switch {
	case rel.retired:
		rel.mu.Unlock()
		return nil, errReplaced
	case rel.down != nil:
		rel.mu.Unlock()
		return nil, errDown
	case r.retry && r.timedOut && r.expired(): // other failures end within seconds, with their own cause
		rel.mu.Unlock()
		return nil, admission.ErrExpired
	}
	r.cut(rel.prefixOf(r.entity.ID))
	r.suspicion = rel.suspects.of(&r.entity)
	r.timeout = rel.suspects.timeout(r, rel.cfg.Timeout)
	if r.suspicion != unsuspected {
		r.cut(1)
	}
	rel.gather = r.entity.Gather
	gathers := rel.gathers()
	if !gathers && rel.calls < rel.window && rel.queue.allows(r, rel.window) {
		rel.calls++
		rel.queue.began(r)
		rel.mu.Unlock()
		defer rel.endCall(r)
		rel.call(r.ctx, []*request{r})
		return r.result, r.err
	}
	r.done = make(chan struct{})
	rel.queue.push(r)
	if gathers {
		rel.dispatch()
	}
	rel.mu.Unlock()
	if r.suspicion != unsuspected {
		defer time.AfterFunc(rel.cfg.Timeout, func() { rel.expireSuspect(r) }).Stop()
	}
	select {
	case <-r.done:
		return r.result, r.err
	case <-r.ctx.Done():
		return nil, r.ctx.Err()
	}
}

// expireSuspect fails a suspect that still waits for a call.
func (rel *release) expireSuspect(suspect *request) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	rel.queue.fail(errNoSuspects, func(r *request) bool { return r == suspect })
}

func (rel *release) endCall(first *request) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	rel.queue.ended(first)
	rel.calls--
	rel.dispatch()
	rel.checkDrained()
}

// gathers reports whether a free call waits for more turns before it begins; mu is held.
func (rel *release) gathers() bool { return rel.gathering || rel.gather > 0 }

// dispatch starts calls now or, if they gather turns, a little later; mu is held.
func (rel *release) dispatch() {
	switch {
	case !rel.gathers():
		rel.startCalls()
	case !rel.gathering && rel.calls < rel.window && rel.queue.len() > 0:
		rel.gathering = true
		time.AfterFunc(rel.gather, func() {
			rel.mu.Lock()
			defer rel.mu.Unlock()
			rel.gathering = false
			rel.startCalls()
		})
	}
}

// startCalls starts calls while the window has room and requests wait; mu is held.
func (rel *release) startCalls() {
	for rel.calls < rel.window {
		batch := rel.queue.take(rel.maxTurns, rel.window)
		if batch == nil {
			return
		}
		rel.calls++
		rel.wg.Go(func() { rel.serve(batch) })
	}
}

// serve makes calls until the queue has none to make, or the window has shrunk.
func (rel *release) serve(batch []*request) {
	for batch != nil {
		rel.call(rel.ctx, batch)
		for _, r := range batch {
			close(r.done)
		}
		rel.mu.Lock()
		rel.queue.ended(batch[0])
		batch = nil
		if rel.calls <= rel.window && !rel.gathers() {
			batch = rel.queue.take(rel.maxTurns, rel.window)
		}
		if batch == nil {
			rel.calls--
			rel.checkDrained()
		}
		rel.dispatch()
		rel.mu.Unlock()
	}
}

var (
	errRequestTooLarge = &contract.Fault{Text: "the request to the service would be larger than 8 MiB"}
	errNoEffects       = errors.New("a module cannot run effects: set url in its [[type]] to a service that does")
)

// call sets the result or the error of each request.
func (rel *release) call(ctx context.Context, batch []*request) {
	sent, entities := make([]*request, 0, len(batch)), make([]*contract.Entity, 0, len(batch))
	version, size, turns := rel.desc.Load().Version, 64+len(rel.cfg.Type), 0
	for _, r := range batch {
		if r.entity.Version > version {
			r.err = errNewer
			continue
		}
		sent, entities = append(sent, r), append(entities, &r.entity)
		size, turns = size+r.size, turns+len(r.entity.Turns)
	}
	if len(sent) == 0 {
		return
	}
	var results []*contract.Result
	var invalid []error
	began := time.Now()
	text := contract.AppendTurns(make([]byte, 0, size), rel.cfg.Type, entities)
	body, name, err := rel.exchange(ctx, text, sent[0].timeout)
	took := time.Since(began)
	if err == nil {
		results, invalid, err = contract.DecodeResults(body, entities)
	}
	if err == nil {
		for _, r := range results {
			r.Release, r.Took = name, took
		}
		rel.counters.call(CallAnswered, turns, took, &rel.fuel)
		rel.answered(sent, turns, took)
		rel.deliver(sent, results, invalid)
		return
	}
	if isTimeout(err) && sent[0].timeout < rel.cfg.Timeout {
		rel.mu.Lock()
		rel.suspects.timedOut(sent)
		rel.mu.Unlock()
		err = errShortCall
	} else if ctx.Err() == nil {
		rel.counters.call(resultOf(err), turns, took, &rel.fuel)
		failure := &callError{cause: err, entities: len(sent), began: began}
		failure.blame, err = rel.diagnose(ctx, failure, sent, turns), failure
		rel.noteFailure(sent, failure)
	}
	if rel.ctx.Err() != nil {
		err = errClosed
	} else if ctx.Err() != nil {
		err = ctx.Err()
	}
	for _, r := range sent {
		r.err = err
	}
}

// timeoutError is a call that has used up its time.
type timeoutError struct{ after time.Duration }

func (e *timeoutError) Error() string { return fmt.Sprintf("no answer within %s", e.after) }

func isTimeout(err error) bool {
	_, ok := errors.AsType[*timeoutError](err)
	return ok
}

func (rel *release) send(ctx context.Context, request []byte, timeout time.Duration) ([]byte, error) {
	body, _, err := rel.exchange(ctx, request, timeout)
	return body, err
}

// exchange is send, and also returns the name of the release that has answered.
func (rel *release) exchange(ctx context.Context, request []byte, timeout time.Duration) (
	body []byte, name string, err error,
) {
	if len(request) > contract.MaxBody {
		return nil, "", errRequestTooLarge
	}
	if rel.target.Module { // It has its own budget.
		body, err = rel.target.Turns.Call(ctx, request)
		return body, rel.target.Release, err
	}
	timed, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if code, ok := rel.target.Turns.(contract.ReleaseNamer); ok {
		body, name, err = code.CallRelease(timed, request)
	} else {
		body, err = rel.target.Turns.Call(timed, request)
	}
	if deadline, _ := timed.Deadline(); err != nil && ctx.Err() == nil && !time.Now().Before(deadline) {
		err = &timeoutError{timeout}
	}
	return body, name, err
}

// deliver hands out the parts of an answer.
func (rel *release) deliver(sent []*request, results []*contract.Result, invalid []error) {
	final := Call{Target: &rel.target, Entities: make([]*contract.Entity, 0, len(sent)), Results: results[:0]}
	for i, r := range sent {
		result, e := results[i], &r.entity
		if !rel.target.Module && result.Version != 0 && result.Version != rel.desc.Load().Version {
			rel.mu.Lock()
			rel.sawVersion(result.Version)
			rel.mu.Unlock()
			rel.askMonitor()
		}
		var err error
		switch {
		case invalid != nil && invalid[i] != nil:
			err = invalid[i]
		case result.Need != nil: // no turn has ended, so there is nothing to report
			r.result = result
			continue
		case !rel.target.Module && isFromOlderCode(result, e):
			r.err = errNewer
			continue
		case result.Version != 0 && result.Version < e.Version:
			err = &contract.InvalidError{
				Path:    fmt.Sprintf(".entities[%d].version", i),
				Problem: fmt.Sprintf("want at least %d, the version of the stored state", e.Version),
			}
		case len(result.State) > contract.MaxState && len(result.Turns) > 1: // The earlier turns may fit.
			err = &contract.Fault{Text: "the state is larger than 1 MiB"}
		}
		if err != nil {
			r.err = &callError{cause: err, blame: blameTurns, entities: 1}
			continue
		}
		r.result = result
		final.Entities, final.Results = append(final.Entities, e), append(final.Results, result)
	}
	rel.report(final)
}

// report counts final results, and shows them to the observer.
func (rel *release) report(c Call) {
	rel.counters.outcomes(c.Results)
	rel.commands.outcomes(c)
	if f := rel.observer.Load(); f != nil && *f != nil && len(c.Results) > 0 {
		(*f)(c)
	}
}
