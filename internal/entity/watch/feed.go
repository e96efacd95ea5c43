package watch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
)

const (
	readTimeout = 10 * time.Second
	minBackoff  = 10 * time.Millisecond
	maxBackoff  = 2 * time.Second
)

var (
	errClosed  = &problem.Error{Kind: problem.Unavailable, Detail: "this node is stopping", Hint: "use another node"}
	errNotJSON = &problem.Error{Kind: problem.BadMessage, Detail: "the reply of the entity is not JSON"}
)

// feed evaluates one command of one entity for all of its watchers. It keeps no answer: a new watcher may have seen a
// later one through another node, so it always waits for a new read.
type feed struct {
	hub    *Hub
	key    key
	tail   *tail           // set if it reads the log instead; see follow.go
	ctx    context.Context // ends with the last watcher
	cancel context.CancelFunc
	wake   chan struct{} // has a token if a read is due

	// Hub.mu guards the following.
	watchers map[*watcher]struct{}
	reads    uint64 // begun so far

	shed bool // the last read was refused because of overload; only run touches it
}

type watcher struct {
	answers chan *Answer
	joined  uint64            // feed.reads at that time
	last    [sha256.Size]byte // of its latest answer; zero before the first
}

func (f *feed) run() {
	var sub *subscription
	defer func() { f.hub.unsubscribe(sub) }()
	for backoff := time.Duration(0); ; {
		if sub == nil || sub.ended.Load() {
			var err error
			if sub, err = f.hub.subscribe(f); rpc.HasKind(err, problem.NotDurable) {
				f.publish(f.begin(), &Answer{Err: err}, false)
			}
		}
		if f.read() && sub != nil {
			backoff = 0
			if sub.ended.Load() { // the read may have taken its token
				continue
			}
			select {
			case <-f.wake:
				continue
			case <-f.ctx.Done():
				return
			}
		}
		if f.shed {
			backoff = maxBackoff
		}
		if !f.pause(backoff) {
			return
		}
		backoff = min(max(2*backoff, minBackoff), maxBackoff)
	}
}

// pause waits for between half of d and d, or until the feed is woken. It reports false if the feed has ended.
func (f *feed) pause(d time.Duration) bool {
	select {
	case <-time.After(d/2 + rand.N(d/2+1)):
	case <-f.wake:
	case <-f.ctx.Done():
	}
	return f.ctx.Err() == nil
}

// begin returns the number of a new read, which covers everything that has woken the feed so far.
func (f *feed) begin() uint64 {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	drain(f.wake)
	f.reads++
	return f.reads
}

// read runs the command and publishes the result. It reports whether that stands until the entity changes: a failure
// without a code may pass by itself.
func (f *feed) read() bool {
	if f.tail != nil {
		return f.readLog()
	}
	number := f.begin()
	a := answerOf(f.hub.ask(f.ctx, f.key.typ, f.key.id, []byte(f.key.payload)))
	f.shed = errors.Is(a.Err, sharding.ErrOverloaded)
	permanent := errors.Is(a.Err, sharding.ErrBadMessage) || errors.Is(a.Err, errNotJSON)
	f.publish(number, a, !permanent && !f.hub.cutOffBy(a.Err))
	return a.Err == nil && (a.Refusal == nil || a.Refusal.Code != "")
}

func answerOf(reply []byte, err error) *Answer {
	if refusal, ok := errors.AsType[*sharding.EntityError](err); ok {
		return &Answer{Refusal: refusal, Sum: sha256.Sum256(fmt.Appendf(nil, "!%q%q", refusal.Code, refusal.Text))}
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("%w: the entity did not reply within %s", sharding.ErrUnavailable, readTimeout)
		fallthrough
	case errors.Is(err, sharding.ErrGone), errors.Is(err, context.Canceled): // a read has no outcome to be unsure of
		return &Answer{Err: &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}}
	case err != nil:
		return &Answer{Err: err}
	case len(reply) < 2 || sharding.Format(reply[0]) != sharding.FormatJSON:
		return &Answer{Err: errNotJSON}
	}
	if reply = reply[1:]; bytes.ContainsAny(reply, "\r\n") {
		var line bytes.Buffer
		if json.Compact(&line, reply) != nil {
			return &Answer{Err: errNotJSON}
		}
		reply = line.Bytes()
	}
	return &Answer{Reply: reply, Sum: sha256.Sum256(reply)}
}

// publish gives the result of a read to the watchers that joined before it began. If retry is set, an error ends only
// the watches that have had no answer yet.
func (f *feed) publish(read uint64, a *Answer, retry bool) {
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	for w := range f.watchers { // unordered: each gets the same
		switch answered := w.last != [sha256.Size]byte{}; {
		case w.joined >= read, a.Err == nil && a.Sum == w.last, a.Err != nil && retry && answered:
			continue
		case a.Err != nil:
			f.remove(w)
		}
		drain(w.answers) // it may not have taken the one before
		w.answers <- a
		w.last = a.Sum
	}
}

// remove ends a watch, and with the last one the feed. Hub.mu is held.
func (f *feed) remove(w *watcher) {
	if delete(f.watchers, w); len(f.watchers) == 0 && f.hub.feeds[f.key] == f {
		delete(f.hub.feeds, f.key)
		f.cancel()
	}
}
