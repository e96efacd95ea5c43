package projection

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/service/contract"
)

// sender delivers one feed from this node. For each call it:
//
//  1. Takes marks, and clears their flag dirty. A later turn sets it again.
//  2. Reads the items' present values, waits until those are committed, and checks the leases.
//  3. Calls the effect.
//  4. Deletes the marks that are not dirty, with one record for each shard.
//
// A mark is in one call at a time, and its stamp is chosen before its read. So a greater stamp never has an older
// value.
type sender struct {
	typ    *Type
	number uint64
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{}
	shards int // that have a backlog; guarded by Type.mu

	mu        sync.Mutex
	queue     queue
	bytes     int  // of the marks of all backlogs
	abandoned bool // the queue may have marks of closed backlogs
	calls     int
	delivered uint64
	failure   error // of the latest call, or nil
}

func newSender(t *Type, number uint64) *sender {
	f := &sender{typ: t, number: number, wake: make(chan struct{}, 1)}
	f.ctx, f.cancel = context.WithCancel(t.ctx)
	return f
}

// enqueue adds a mark to the queue; f.mu is held.
func (f *sender) enqueue(m *mark) {
	f.queue.add(m, time.Now())
	if n := len(f.queue.fresh); n == 1 || n == maxChanges {
		f.signal()
	}
}

func (f *sender) signal() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

func (f *sender) run() {
	for {
		var poll <-chan time.Time
		waiting := f.dispatch()
		if waiting {
			poll = time.After(linger / 5)
		}
		select {
		case <-f.ctx.Done():
			return
		case <-f.wake:
		case <-poll:
		}
	}
}

// dispatch starts the calls that are due, and reports whether marks are left.
func (f *sender) dispatch() (waiting bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.abandoned {
		f.abandoned = false
		f.queue.remove(isAbandoned)
	}
	for f.calls < maxCalls && !f.typ.cfg.Held() {
		b := f.queue.take(time.Now())
		if b == nil {
			break
		}
		b.marks = slices.DeleteFunc(b.marks, isAbandoned)
		for _, m := range b.marks {
			m.dirty = false
		}
		f.calls++
		go f.deliver(b)
	}
	return !f.queue.empty()
}

func isAbandoned(m *mark) bool { return m.backlog.marks == nil }

func (f *sender) deliver(b *batch) {
	defer f.signal()
	parts := f.read(b)
	sent, err := f.call(parts)
	if err == nil {
		ctx, cancel := context.WithTimeout(f.ctx, shardTimeout)
		defer cancel()
		for _, p := range parts {
			if len(p.changes) > 0 && p.backlog.acknowledge(ctx, p) != nil {
				p.postpone()
			}
		}
	}
	f.settle(b, parts, sent, err)
}

// read reads the marks of a batch, shard by shard.
func (f *sender) read(b *batch) (parts []*part) {
	var size atomic.Int64
	of := map[*backlog]*part{}
	for _, m := range b.marks {
		if of[m.backlog] == nil {
			of[m.backlog] = &part{backlog: m.backlog, callBytes: &size}
			parts = append(parts, of[m.backlog])
		}
		of[m.backlog].unread = append(of[m.backlog].unread, m)
	}
	reading := make(chan struct{}, 2) // bounds the values in memory, and the load on the store
	var wg sync.WaitGroup
	for _, p := range parts {
		wg.Go(func() {
			if err := p.read(f.ctx, reading); err != nil {
				p.postpone()
			}
		})
	}
	wg.Wait()
	return parts
}

// call passes the changes to the effect, and returns their number.
func (f *sender) call(parts []*part) (sent int, err error) {
	var message []byte
	var feed *Definition
	for _, p := range parts {
		for _, c := range p.changes {
			if c.json != nil {
				message, sent = append(append(message, ','), c.json...), sent+1
			}
		}
		if p.feed != nil && (feed == nil || p.feed.Since > feed.Since) {
			feed = p.feed
		}
	}
	if sent == 0 {
		return 0, nil
	}
	message[0] = '['
	key := fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	err = f.typ.runEffect(f.ctx, feed.Effect, append(message, ']'), key)
	if err != nil && f.ctx.Err() == nil {
		f.typ.warn("a call of a feed has failed; retrying", "feed", feed.Name, "error", err)
	}
	return sent, err
}

func (t *Type) runEffect(ctx context.Context, name string, message []byte, key string) error {
	ctx = contract.WithAttempt(ctx, contract.Attempt{Number: 1})
	if t.cfg.Service == nil {
		return t.source.RunEffect(ctx, t.cfg.Logger, name, message, key)
	}
	answer, err := t.cfg.Service.Effect(ctx, "", name, message, key)
	if r := answer.Refused; err == nil && r != nil && r.Code != contract.CodeBadResult { // the result is not used
		return fmt.Errorf("%s: %s", r.Code, r.Text)
	}
	return err
}

// settle returns the marks that were not acknowledged to the queue.
func (f *sender) settle(b *batch, parts []*part, sent int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls--
	now := time.Now()
	var called, unread, postponed []*mark
	for _, p := range parts {
		for _, c := range p.changes {
			called = append(called, c.mark)
		}
		for _, bad := range p.unreadable {
			bad.tries = b.tries
			f.queue.backOff(bad, bad.err, now)
		}
		unread, postponed = append(unread, p.unread...), append(postponed, p.postponed...)
	}
	f.queue.park(&batch{marks: unread}, now)
	f.queue.park(&batch{marks: postponed, delays: b.delays + 1}, now.Add(retryDelay<<min(b.delays, 3)))
	if err != nil {
		f.failure = err
		f.queue.failed(&batch{marks: called, tries: b.tries}, err, now)
	} else if sent > 0 {
		f.failure, f.delivered = nil, f.delivered+uint64(sent)
		f.queue.succeeded()
	}
}
