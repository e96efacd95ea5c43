// Package relay passes the calls of workers to the leader in batches, and ends their waits when the shard map changes.
// It keeps nothing that a worker depends on, so a worker may call any node at any time.
//
// Each type has a queue of its own, with one batch in flight, so the workers of one type cannot delay those of another.
//
// Goroutines: one for each type with calls in its queue, which ends with the last of them, and one for its batch.
package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// Method is the call to the leader.
const Method = "workers.call/1"

const (
	// callTimeout is how long a call waits for a leader's reply.
	callTimeout   = 3 * time.Second
	retryInterval = 50 * time.Millisecond
	// linger lets the workers whose waits have ended together share a batch.
	linger = 5 * time.Millisecond
	// renewalLinger does so for calls with a digest, which have no news. Each batch costs an entry in the log.
	renewalLinger = 30 * time.Millisecond

	maxQueued     = 2 * workerapi.MaxWorkers
	maxBatch      = 1024
	maxBatchBytes = 1 << 20 // a batch has at least one call
)

var (
	errNoLeader = &problem.Error{
		Kind: problem.Unavailable, Detail: "no coordinator can be reached",
		Hint: "call another node; if that lasts, see whether a majority of the voters is up: drover cluster members",
	}
	errThrottled = &problem.Error{
		Kind: problem.Throttled, Detail: "the worker calls too often",
		Hint: "make one call at a time, and at most ten a second",
	}
	errOutdated = &problem.Error{
		Kind: problem.Conflict, Detail: "the worker's shards have changed since the reply with this digest",
		Hint: "call again at once, with the lists",
	}
	errUnnamed = &problem.Error{
		Kind: problem.BadRequest, Detail: "the shards of this type have names, which this worker does not know",
		Hint: "use a worker library of v0.10.0 or later",
	}
)

// Relay is that of one node. It is safe for concurrent use.
type Relay struct {
	Waits

	// These are set before the first call.
	Calls  *rpc.Client
	Leader func() sharding.Member
	// CutOff reports whether this node knows that waiting for a leader is futile, which an election does not show. It
	// is asked only about a batch that has failed or stalled.
	CutOff func() bool
	// Check returns an error unless this node's map has a type as a worker type.
	Check func(sharding.TypeName) error
	// Activated reports whether the newest cluster version is active. If it is nil, that is assumed.
	Activated func() bool

	mu     sync.Mutex
	queues map[sharding.TypeName]*queue // a type has one exactly while its goroutine runs
}

type queue struct {
	calls []*pending          // oldest first
	byID  map[string]*pending // the latest call of each worker, queued or in flight
	news  chan struct{}       // has a value after a call without a digest
}

type pending struct {
	ctx  context.Context
	call *workerapi.Call
	done chan outcome // takes the first
}

type outcome struct {
	reply workerapi.Reply
	err   error
}

func (p *pending) hasNews() bool { return p.call.Digest == "" }

func (p *pending) end(o outcome) {
	select {
	case p.done <- o:
	default:
	}
}

// batch is the request of Method.
type batch struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Calls []workerapi.Call  `cbor:"1,keyasint"`
}

// Call has the leader answer a valid call.
func (r *Relay) Call(ctx context.Context, t sharding.TypeName, c *workerapi.Call) (workerapi.Reply, error) {
	if err := r.Check(t); err != nil {
		return workerapi.Reply{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p := &pending{ctx, c, make(chan outcome, 1)}
	r.enqueue(t, p)
	select {
	case o := <-p.done:
		switch o.reply.State {
		case workerapi.Throttled:
			return workerapi.Reply{}, errThrottled
		case workerapi.Outdated:
			return workerapi.Reply{}, errOutdated
		case workerapi.Unnamed:
			return workerapi.Reply{}, errUnnamed
		}
		return o.reply, o.err
	case <-ctx.Done():
		return workerapi.Reply{}, errNoLeader
	}
}

func (r *Relay) enqueue(t sharding.TypeName, p *pending) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queues[t]
	if q == nil {
		if r.queues == nil {
			r.queues = map[sharding.TypeName]*queue{}
		}
		q = &queue{byID: map[string]*pending{}, news: make(chan struct{}, 1)}
		r.queues[t] = q
		go r.send(t, q)
	}
	if len(q.calls) >= maxQueued {
		p.end(outcome{err: errThrottled})
		return
	}
	if older := q.byID[p.call.ID]; older != nil {
		older.end(outcome{err: errThrottled})
	}
	q.calls, q.byID[p.call.ID] = append(q.calls, p), p
	if p.hasNews() && len(q.news) == 0 {
		q.news <- struct{}{}
	}
}

// take returns the next batch: the calls of the last one that have to be repeated, and further ones. If there are none,
// it removes the queue.
func (r *Relay) take(t sharding.TypeName, q *queue, last []*pending, repeat bool) (next []*pending) {
	r.mu.Lock()
	defer r.mu.Unlock()
	size := 0
	add := func(p *pending, wanted bool) {
		switch {
		case q.byID[p.call.ID] != p:
		case !wanted || p.ctx.Err() != nil: // a worker that has hung up gets no lease
			delete(q.byID, p.call.ID)
		default:
			next, size = append(next, p), size+sizeOf(p.call)
		}
	}
	for _, p := range last {
		add(p, repeat)
	}
	if len(q.calls) > maxBatch { // workers that have no lease to lose wait for the others
		slices.SortStableFunc(q.calls, func(a, b *pending) int {
			return cmp.Compare(min(b.call.Seen, 1), min(a.call.Seen, 1))
		})
	}
	for len(q.calls) > 0 && len(next) < maxBatch && size < maxBatchBytes {
		add(q.calls[0], true)
		q.calls[0], q.calls = nil, q.calls[1:]
	}
	if len(next) == 0 {
		delete(r.queues, t)
	}
	return next
}

// sizeOf estimates the encoded size of a call.
func sizeOf(c *workerapi.Call) int {
	const fixed, grant, value, index = 256, 16, 9, 3
	size := fixed + len(c.Error) + len(c.Unhealthy) + min(len(c.Tags), 1)*workerapi.MaxTagText +
		grant*(len(c.Running)+len(c.Busy)+len(c.Failed)+len(c.Preparing)+len(c.Prepared))
	for _, values := range c.Load {
		size += value * len(values)
	}
	for _, indexes := range c.Unmeasured {
		size += index * len(indexes)
	}
	return size
}

func (r *Relay) send(t sharding.TypeName, q *queue) {
	time.Sleep(linger)
	var calls []*pending
	for repeat := false; ; {
		calls = r.take(t, q, calls, repeat)
		if len(calls) == 0 {
			return
		}
		if !repeat && !slices.ContainsFunc(calls, (*pending).hasNews) {
			select {
			case <-q.news:
			case <-time.After(renewalLinger):
			}
			repeat = true // with those that have arrived meanwhile
			continue
		}
		replies, err := r.ask(t, calls)
		_, refused := errors.AsType[*problem.Error](err)
		repeat = err != nil && (!refused || rpc.HasKind(err, problem.UnknownOutcome))
		if repeat && r.CutOff() { // a load balancer would go on sending calls that hang
			repeat, err = false, errNoLeader
		}
		if repeat {
			time.Sleep(retryInterval)
			continue
		}
		for k, p := range calls {
			if err != nil {
				p.end(outcome{err: err})
			} else {
				p.end(outcome{reply: replies[k]})
			}
		}
	}
}

func (r *Relay) ask(t sharding.TypeName, calls []*pending) (replies []workerapi.Reply, err error) {
	leader := r.Leader()
	if leader.IsZero() {
		return nil, rpc.ErrNotLeader
	}
	b := batch{Type: t, Calls: make([]workerapi.Call, len(calls))}
	for k, p := range calls {
		b.Calls[k] = *p.call
		if r.Activated != nil && !r.Activated() {
			b.Calls[k].Unmeasured = nil
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	go func() { // a slow leader is awaited, but a hung one only until it has a successor or this node is cut off
		for ctx.Err() == nil && r.Leader() == leader {
			select {
			case <-ctx.Done():
			case <-time.After(retryInterval):
				if r.CutOff() {
					cancel()
				}
			}
		}
		cancel()
	}()
	err = r.Calls.Query(ctx, leader, Method, b, &replies)
	if err == nil && len(replies) != len(calls) {
		return nil, errNoLeader
	}
	return replies, err
}

// Serve returns the handler of Method. answer is the local coordinator.
func Serve(answer func(context.Context, sharding.TypeName, []workerapi.Call) ([]workerapi.Reply, error)) rpc.Handler {
	return rpc.Decoded(func(ctx context.Context, _ transport.Peer, b batch) ([]byte, error) {
		for k := range b.Calls { // the coordinator relies on this, whatever release has relayed them
			if err := b.Calls[k].Validate(); err != nil {
				detail := "a node has relayed a bad call: " + err.Error()
				return nil, &problem.Error{Kind: problem.Unavailable, Detail: detail}
			}
		}
		replies, err := answer(ctx, b.Type, b.Calls)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(replies)
	})
}
