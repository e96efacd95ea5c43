package projection

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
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
	maxBytes  int  // maxMarkBytes, except in tests
	abandoned bool // the queue may have marks of closed backlogs
	calls     int
	delivered uint64
	failure   error // of the latest call, or nil

	retries  queue     // of changes that are set aside; see failed.go
	retrying bool      // one of the calls is from there
	round    uint64    // counts the rounds of retries
	roundAt  time.Time // the earliest start of the next one
	recent   recentFailures
}

func newSender(t *Type, number uint64) *sender {
	f := &sender{typ: t, number: number, wake: make(chan struct{}, 1), queue: queue{burst: refusalBurst}}
	f.maxBytes = maxMarkBytes
	f.ctx, f.cancel = context.WithCancel(t.ctx)
	return f
}

// enqueue adds a mark to the queue; f.mu is held.
func (f *sender) enqueue(m *mark) {
	m.retry = false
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
		f.retries.remove(isAbandoned)
		f.recent.remove(isAbandoned)
	}
	for f.calls < maxCalls && !f.typ.cfg.Held() {
		b := f.takeRetry()
		if b == nil {
			b = f.queue.take(time.Now())
		}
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
	return !f.queue.empty() || !f.retries.empty()
}

func isAbandoned(m *mark) bool { return m.backlog.marks == nil }

func (f *sender) deliver(b *batch) {
	defer f.signal()
	parts := f.read(b)
	sent, err := f.call(parts)
	ctx, cancel := context.WithTimeout(f.ctx, shardTimeout)
	defer cancel()
	if err == nil {
		for _, p := range parts {
			if len(p.changes) > 0 && p.backlog.acknowledge(ctx, p) != nil {
				p.postpone()
			}
		}
	}
	if b.tries > 0 && len(parts) > 0 {
		f.setAside(ctx, b, parts[0], err)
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
		err := t.source.RunEffect(ctx, t.cfg.Logger, name, message, key)
		if _, network := errors.AsType[net.Error](err); err == nil || network { // a timeout is one too
			return err
		}
		return refusedError{err}
	}
	answer, err := t.cfg.Service.Effect(ctx, "", name, message, key)
	if r := answer.Refused; err == nil && r != nil && r.Code != contract.CodeBadResult { // the result is not used
		return refusedError{fmt.Errorf("%s: %s", r.Code, r.Text)}
	}
	var status interface{ Transient() bool }
	if errors.As(err, &status) && !status.Transient() && !errors.As(err, new(contract.NotRunError)) {
		return refusedError{err}
	}
	return err
}

// settle returns the marks that were not acknowledged to the queue.
func (f *sender) settle(b *batch, parts []*part, sent int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls--
	if err == nil {
		f.delivered += uint64(sent)
	}
	var failed, unread, postponed []*mark
	var unreadable []*batch
	for _, p := range parts {
		for i := 0; err != nil && i < len(p.changes); i++ {
			failed = append(failed, p.changes[i].mark)
		}
		unread, postponed = append(unread, p.unread...), append(postponed, p.postponed...)
		unreadable = append(unreadable, p.unreadable...)
	}
	q, now := &f.queue, time.Now()
	if b.retry { // what fails alone waits for the next round
		q, f.retrying, f.roundAt = &f.retries, false, now.Add(roundInterval)
		f.endRetry(b)
		failed, unread = slices.DeleteFunc(failed, leftRound), slices.DeleteFunc(unread, leftRound)
		postponed, unreadable = nil, nil
	}
	if sent > 0 {
		f.failure = err
		q.called(err)
	}
	for _, bad := range unreadable {
		bad.tries = b.tries
		q.backOff(bad, bad.err, now)
	}
	q.park(&batch{marks: unread}, now)
	q.park(&batch{marks: postponed, delays: b.delays + 1}, now.Add(retryDelay<<min(b.delays, 3)))
	switch {
	case !b.retry && len(failed) > 1 && isRefusal(err) && q.congested() && f.bytes > f.evictBytes():
		smaller, larger := divide(failed)
		q.addFragment(smaller, b.depth+1)
		for _, m := range larger {
			m.backlog.evict(m)
		}
	case !b.retry || len(failed) > 1:
		q.failed(&batch{marks: failed, tries: b.tries, depth: b.depth, delivered: f.delivered}, err, now)
	}
}
