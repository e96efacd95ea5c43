package durablehost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/sharding"
)

// Sends and effects run outside of the entity's turns, and their results come back as turns. While an effect runs, its
// shard may leave the node and return. The entity then starts the effect again, although the first attempt may have
// ignored its context and still run. So the second attempt waits for the first.

const (
	// overloadBackoff is the least delay before Sends are repeated that an overloaded receiver has refused. They count
	// as in progress meanwhile, which bounds the rate of an entity's retries.
	overloadBackoff = time.Second
	// cancelGrace is how long an effect may run past its timeout before a warning is logged.
	cancelGrace = 10 * time.Second
)

// start runs a Send or an effect, and passes its result to the entity.
func (h *Host) start(s sharding.Start) {
	if s.Effect == "" {
		result := h.execute(s)
		if errors.Is(result.Err, sharding.ErrOverloaded) { // the entity repeats it as soon as it has the result
			_ = wait.For(h.shard.Context, overloadBackoff+rand.N(overloadBackoff))
		}
		h.complete(result)
		return
	}
	h.awaitRelease()
	running := &h.shard.Type.effects
	for a := running.begin(&effectAttempt{host: h, start: s}); a != nil; {
		result := a.host.execute(a.start)
		next := running.end(a) // before complete, after which the entity may start the next attempt
		a.host.complete(result)
		a = next
	}
}

func (h *Host) execute(s sharding.Start) (result *sharding.Ended) {
	ctx := h.shard.Context
	result = &sharding.Ended{Number: s.Number, Err: ctx.Err()}
	if result.Err != nil {
		return result // another node may have the entity, and run it
	}
	if s.Effect != "" && h.shard.Type.Service != nil { // a service applies the timeout itself
		var done func() bool
		ctx, done = remoteContext(h, s.Number)
		defer done()
	} else if s.Effect != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		h.outbox.onCancel(s.Number, cancel)
		defer time.AfterFunc(s.Within+cancelGrace, func() {
			h.warn("an effect ignores the cancellation of its context; it is retried only after it returns",
				"|"+s.Effect, "name", s.Effect, "after", s.Within)
		}).Stop()
	}
	result.Err = ctx.Err()
	if result.Err != nil {
		return result // the entity has cancelled it
	}
	defer func() {
		if p := recover(); p != nil {
			keeperHost{h}.Panicked(p, debug.Stack())
			result.Reply, result.Err = nil, fmt.Errorf("panic: %v", p)
		}
	}()
	result.Reply, result.Err = s.Do(ctx, h.shard.Type.System)
	return result
}

// complete wakes the entity for a result, unless that goes to the next owner.
func (h *Host) complete(result *sharding.Ended) {
	queued := h.outbox.addResult(result, &h.shard.Type.remote)
	if queued {
		h.mailbox.Wake()
	}
}

// CancelWork stops the timer and cancels the effects of a stopped entity, as the end of its shard would. It is for an
// entity that leaves its shard in a split. Effects that were detached continue.
func (h *Host) CancelWork() {
	h.scheduleWake(never)
	h.outbox.cancelAll()
}

// runningEffects are those of one type on this node.
type runningEffects struct {
	mu      sync.Mutex
	current map[effectID]*effectAttempt
}

type effectID struct {
	entity string
	number uint64
}

// effectAttempt is one attempt at an effect.
type effectAttempt struct {
	host  *Host // receives the result
	start sharding.Start
	next  *effectAttempt // waits for this one to return; may be nil
}

func (a *effectAttempt) id() effectID { return effectID{a.host.mailbox.ID(), a.start.Number} }

// begin returns a if it may run now. Otherwise it returns nil, and a replaces any attempt that is waiting.
func (e *runningEffects) begin(a *effectAttempt) *effectAttempt {
	id := a.id()
	e.mu.Lock()
	defer e.mu.Unlock()
	current := e.current[id]
	if current == nil {
		e.current[id] = a
		return a
	}
	if current.next != nil {
		current.next.host.outbox.forget(id.number)
	}
	current.next = a
	return nil
}

// end removes an attempt that has returned, and returns the one that has waited for it.
func (e *runningEffects) end(a *effectAttempt) (next *effectAttempt) {
	id := a.id()
	e.mu.Lock()
	defer e.mu.Unlock()
	if a.next == nil {
		delete(e.current, id)
	} else {
		e.current[id] = a.next
	}
	return a.next
}
