package durablehost

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// A handoff neither waits for the effects of a service nor cancels them. It detaches the attempts that were sent: they
// outlive their shard on this node, and each entity notes them in its last record. A goroutine sends heartbeats and
// then the result to the entity's next owner, which starts no other attempt until the heartbeats stop; see
// durable/internal/machine/effects.go. Attempts that have not been sent yet end with the shard.

const (
	heartbeatInterval = keeper.HeartbeatTimeout / 4
	reportRetryDelay  = 250 * time.Millisecond
)

// DetachEffects is the last work of a service's entity before it leaves. It stores the results that have arrived, and
// detaches the effects that still run.
func (h *Host) DetachEffects(m Message) {
	defer h.endTurn()
	generation, b := h.shard.Log.Generation(), &h.outbox
	b.mu.Lock()
	b.leaving = true
	for number, r := range b.remote { // unordered: effects have no order
		r.detach()
		r.result = make(chan *sharding.Ended, 1)
		detached, progress := keeper.Detached{Generation: generation}, keeper.Progress{Generation: generation}
		b.results = append(b.results, &sharding.Ended{Number: number, Err: detached})
		go r.relay(keeper.Request{Op: keeper.Relay, Work: number, Progress: progress})
	}
	pending := len(b.results) > 0
	b.mu.Unlock()
	if pending {
		warnOfRepeat(h, h.handleResults(m))
	}
}

// remoteAttempt is an attempt at an effect that has been sent to the service.
type remoteAttempt struct {
	host   *Host
	ctx    context.Context
	cancel context.CancelFunc
	detach func() bool          // keeps the end of the shard from cancelling it
	result chan *sharding.Ended // nil unless it is detached; outbox.mu guards the field
}

// remoteContext returns the context of an attempt at a service's effect, and a function to call after the attempt.
// That does not cancel the context, because a call that has timed out stays open.
func remoteContext(h *Host, number uint64) (_ context.Context, done func() bool) {
	s, r := h.shard, &remoteAttempt{host: h}
	r.ctx, r.cancel = context.WithCancel(context.WithoutCancel(s.Context))
	r.detach = context.AfterFunc(s.Context, r.cancel)
	h.outbox.onCancel(number, r.cancel)
	return contract.WithGate(r.ctx, func() error {
		admitted := !s.Status.Leaving() && h.outbox.addRemote(number, r, &s.Type.remote)
		if admitted {
			return nil
		}
		<-r.ctx.Done() // an error before that would count as a failure of the effect
		return r.ctx.Err()
	}), r.detach
}

// relay sends the heartbeats of an attempt, and then its result. They wait for the handoff, like any other request.
func (r *remoteAttempt) relay(request keeper.Request) {
	defer r.host.shard.Type.remote.remove(r)
	defer r.cancel()
	for {
		select {
		case <-time.After(heartbeatInterval):
			err := r.report(request, heartbeatInterval)
			if errors.Is(err, errNotPending) { // after another error, the next heartbeat may arrive
				return
			}
		case result := <-r.result:
			p := &request.Progress
			switch refused, ok := errors.AsType[*sharding.EntityError](result.Err); {
			case ok:
				p.Refused = &contract.Refusal{Code: refused.Code, Text: refused.Text}
			case result.Err != nil:
				p.Error = result.Err.Error()
				_, p.NotRun = errors.AsType[contract.NotRunError](result.Err)
				p.RetryAfter = contract.RetryAfter(result.Err)
			case len(result.Reply) == 0:
				p.Value = []byte("null")
			default:
				p.Value = result.Reply[1:]
			}
			warnOfRepeat(r.host, r.report(request, keeper.HeartbeatTimeout))
			return
		}
	}
}

var errNotPending = errors.New("the effect has been cancelled or finished")

// report sends a request to the entity until that has committed it, or the time is up.
func (r *remoteAttempt) report(request keeper.Request, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	t, payload := r.host.shard.Type, request.Payload()
	for ctx.Err() == nil {
		reply, err := t.System.AskEntity(ctx, t.Name, r.host.mailbox.ID(), payload)
		if err == nil && !bytes.HasSuffix(reply, []byte(keeper.Wanted)) { // Wanted: the effect is still pending
			return errNotPending
		}
		if err == nil || errors.Is(err, sharding.ErrBadMessage) {
			return err
		}
		if wait.For(ctx, reportRetryDelay) != nil {
			return err
		}
	}
	return ctx.Err()
}

func warnOfRepeat(h *Host, err error) {
	if err != nil && !errors.Is(err, errNotPending) {
		h.warn("an effect may run again, because its outcome was not stored during a handoff", "", "error", err)
	}
}

// remoteAttempts are those of a type whose result has not been passed on yet.
type remoteAttempts struct {
	mu      sync.Mutex
	all     map[*remoteAttempt]struct{}
	stopped bool
}

func (s *remoteAttempts) add(r *remoteAttempt) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopped {
		s.all[r] = struct{}{}
	}
	return !s.stopped
}

func (s *remoteAttempts) remove(r *remoteAttempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, r)
}

// StopEffects sends no more effects to the type's service, for good, and returns how many are still running.
func (t *Type) StopEffects() (running int) {
	t.remote.mu.Lock()
	defer t.remote.mu.Unlock()
	t.remote.stopped = true
	return len(t.remote.all)
}

// Close cancels the effects that were sent to the service, including those that were detached.
func (t *Type) Close() {
	t.remote.mu.Lock()
	defer t.remote.mu.Unlock()
	for r := range t.remote.all { // unordered: each is cancelled
		r.cancel()
	}
}
