package workertest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// Reason says why a handler has ended.
type Reason string

// The test causes the first three reasons, and the handler the others.
const (
	HandedOff Reason = "handoff"
	Expired   Reason = "expired"
	Aborted   Reason = "aborted"
	Failed    Reason = "failed"   // a cluster would place the shard again
	Returned  Reason = "returned" // early and without an error, so a worker would restart it
)

var errNotTaken = errors.New("the handler has returned before it took the shard")

// Result is how a handler has ended.
type Result struct {
	Reason Reason
	// Err is the handler's error or panic. It is nil for an error that only says that the handler was told to stop.
	Err error
}

// list names the list of the reply that has a shard.
type list uint8

const (
	unlisted list = iota
	preparing
	granted
	stopping
)

// Run is one call of the handler. The kit never restarts it: grant the shard again for another.
type Run struct {
	kit  *Kit
	id   sharding.ShardID
	name string
	data json.RawMessage

	grant    workerapi.Grant
	list     list
	prepared bool
	ready    bool
	load     map[string]float64 // as last reported
	ended    bool               // the handler has returned, and the worker has released the shard
	stuck    bool               // it has ignored its stop, which has failed the test

	// Guarded by kit.mu.
	shard    *worker.Shard // nil until the handler is called
	returned bool
	result   Result
}

// handle calls the user's handler, and records its end.
func (k *Kit) handle(ctx context.Context, shard *worker.Shard) (err error) {
	k.mu.Lock()
	r := k.runs[shard.ID()]
	if r == nil || r.shard != nil {
		k.mu.Unlock()
		return nil // a restart, until the next reply stops the shard
	}
	r.shard = shard
	k.mu.Unlock()

	err = errors.New("the goroutine has exited without returning")
	defer func() {
		p := recover()
		if p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		expected := ctx.Err() != nil &&
			(errors.Is(err, context.Canceled) || shard.Epoch() == 0 && errors.Is(err, worker.ErrNotHeld))
		k.mu.Lock()
		defer k.mu.Unlock()
		r.returned = true
		if !expected {
			r.result.Err = err
		}
		if p != nil {
			panic(p) // for the worker, which logs its stack
		}
	}()
	return k.config.Handle(ctx, shard)
}

// Shard returns the shard that the handler has got.
func (r *Run) Shard() *worker.Shard { return r.shard }

// WaitPrepared waits until the handler of a preparation has called [worker.Shard.Take].
func (r *Run) WaitPrepared() {
	r.kit.t.Helper()
	if !r.prepared {
		r.require(preparing)
	}
	r.await("prepared", "it must take the shard once it has loaded", func() bool { return r.prepared })
}

// Grant completes the move that [Kit.Prepare] has begun, whether or not the handler has loaded the shard.
func (r *Run) Grant() {
	r.kit.t.Helper()
	r.require(preparing)
	r.assign(granted)
	r.kit.driver.Exchange(r.kit.answer)
}

// WaitReady waits until the shard takes requests. Without Config.Prepare, it does so at once.
func (r *Run) WaitReady() {
	r.kit.t.Helper()
	if !r.ready {
		r.require(granted)
	}
	r.await("become ready", "it must take the shard, and then say that it is ready", func() bool { return r.ready })
}

// WaitLoad waits until the worker reports a value for the shard, which it does only while that is ready.
func (r *Run) WaitLoad(metric string, value float64) {
	r.kit.t.Helper()
	r.await(fmt.Sprintf("reported %s = %v", metric, value), lastLoad{r}, func() bool {
		last, isReported := r.load[metric]
		return isReported && last == value
	})
}

// lastLoad is formatted only when a wait fails.
type lastLoad struct{ run *Run }

func (l lastLoad) String() string {
	text, _ := json.Marshal(l.run.load) // the worker reports only finite values
	return "its last load was " + string(text)
}

// Advance lets time pass for the handler's timers, and waits until it is blocked again. The lease stays valid. It needs
// a bubble of [synctest.Test], whose clock all handlers share.
func (r *Run) Advance(d time.Duration) {
	r.kit.t.Helper()
	if d < 0 {
		r.kit.t.Fatalf("cannot advance by %v: want a duration of 0 or more", d)
	}
	if !settle() {
		r.kit.t.Fatalf("Advance needs a simulated clock: run the test and create the kit in synctest.Test")
	}
	time.Sleep(d)
	settle()
}

// settle waits until the bubble's other goroutines are blocked. It reports false outside a bubble.
func settle() (inBubble bool) {
	defer func() { inBubble = recover() == nil }()
	synctest.Wait()
	return true
}

// HandOff tells the handler to stop while the shard is still held, and waits for its end.
func (r *Run) HandOff() Result {
	r.kit.t.Helper()
	if !r.hasReturned() {
		r.require(granted)
	}
	r.withdraw()
	return r.Wait()
}

// Abort calls off the move that [Kit.Prepare] has begun, and waits for the handler's end.
func (r *Run) Abort() Result {
	r.kit.t.Helper()
	if !r.hasReturned() {
		r.require(preparing)
	}
	r.withdraw()
	return r.Wait()
}

// Wait waits until the handler has ended, and the worker has released the shard.
func (r *Run) Wait() Result {
	r.kit.t.Helper()
	r.awaitEnd()
	r.markSeen()
	return r.result
}

func (r *Run) markSeen() {
	r.kit.unseen = slices.DeleteFunc(r.kit.unseen, func(other *Run) bool { return other == r })
}

func (r *Run) awaitEnd() {
	r.kit.t.Helper()
	hint := "nothing has told it to stop"
	r.stuck = r.result.Reason != "" // unless the wait succeeds
	if r.stuck {
		hint = "it must return when it is told to stop, and requests must release the shard"
	}
	r.await("ended", hint, func() bool { return r.ended })
	r.stuck = false
}

func (r *Run) hasReturned() bool {
	r.kit.mu.Lock()
	defer r.kit.mu.Unlock()
	return r.returned
}

// require fails the test unless the handler runs, and its shard is in a list.
func (r *Run) require(in list) {
	r.kit.t.Helper()
	switch {
	case r.hasReturned():
		r.Wait()
		r.kit.t.Fatalf("%s", r.describeEnd())
	case r.list == in:
	case r.list == preparing:
		r.kit.t.Fatalf("shard %s is only being prepared: grant it first", r.name)
	default:
		r.kit.t.Fatalf("shard %s is not being prepared: prepare it instead of granting it", r.name)
	}
}

func (r *Run) describeEnd() string {
	cause := ""
	if r.result.Err != nil {
		cause = ": " + r.result.Err.Error()
	}
	return fmt.Sprintf("the handler of shard %s has ended (%s%s)", r.name, r.result.Reason, cause)
}

// assign lists the shard with a new epoch.
func (r *Run) assign(in list) {
	r.kit.epoch++
	r.grant, r.list = workerapi.Grant{uint64(r.id), r.kit.epoch}, in
}

// withdraw hands off a shard, or aborts its preparation.
func (r *Run) withdraw() {
	if r.list == preparing {
		r.stop(Aborted, unlisted)
	} else {
		r.stop(HandedOff, stopping)
	}
}

// stop moves the shard to a list, unless the handler has ended by itself or been told to stop.
func (r *Run) stop(reason Reason, in list) {
	if !r.hasReturned() && r.result.Reason == "" {
		r.result.Reason, r.list = reason, in
	}
}

// observe follows a call. It requires kit.mu.
func (r *Run) observe(call *workerapi.Call) {
	isOurs := func(g workerapi.Grant) bool { return g.Shard() == r.grant.Shard() }
	r.prepared = r.prepared || slices.Contains(call.Prepared, r.grant)
	if at := slices.Index(call.Running, r.grant); at >= 0 && !r.returned {
		r.ready, r.load = true, map[string]float64{}
		for metric, values := range call.Load {
			if !slices.Contains(call.Unmeasured[metric], uint32(at)) {
				r.load[metric] = values[at]
			}
		}
	}
	if !r.returned {
		return
	}
	if r.result.Reason == "" { // it has ended by itself
		if r.list == preparing {
			r.result.Err = cmp.Or(r.result.Err, errNotTaken)
		}
		r.result.Reason = Returned
		if r.result.Err != nil {
			r.result.Reason = Failed
		}
	}
	r.ended = !slices.ContainsFunc(slices.Concat(call.Running, call.Busy, call.Preparing, call.Prepared), isOurs)
	switch {
	case r.ended:
		r.list = unlisted
		delete(r.kit.runs, r.id)
	case r.list == granted:
		r.list = stopping
	}
}

// await answers the worker's calls until a condition holds, which it checks under kit.mu.
func (r *Run) await(what string, hint any, condition func() bool) {
	k := r.kit
	k.t.Helper()
	deadline := time.Now().Add(k.Timeout)
	for {
		late := time.Now().After(deadline)
		k.driver.Exchange(k.answer)
		k.mu.Lock()
		holds := condition()
		k.mu.Unlock()
		switch {
		case holds:
			return
		case r.ended:
			r.markSeen()
			k.t.Fatalf("%s, and has not %s", r.describeEnd(), what)
		case late:
			k.t.Fatalf("the handler of shard %s has not %s within %v: %s", r.name, what, k.Timeout, hint)
		}
		time.Sleep(100 * time.Microsecond)
	}
}
