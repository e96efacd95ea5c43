package router

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// RouteeFunc handles one payload, which begins with a sharding.Format. ctx ends with
// the deadline of an Ask, and when the node stops. Nobody gets the reply to a Tell.
//
// An error that wraps sharding.ErrBadMessage says that the payload is no message of this routee. An
// error that wraps ErrBusy says that the routee cannot work at present and has not begun, for example
// because a service that it needs is down. SmallestMailbox then passes the node over for a while.
type RouteeFunc func(ctx context.Context, payload []byte) (reply []byte, err error)

// RouteeOptions shape a routee. Zero values are the defaults.
type RouteeOptions struct {
	Workers      int // how many messages are handled at once; default 1
	MailboxSize  int // how many may wait; default 10 000. Beyond it a Tell is a dead letter and an Ask gets ErrBusy
	MailboxBytes int // of their payloads; default 64 MiB
}

// routees has the routees of this node.
type routees struct {
	hub *Hub

	byPath atomic.Pointer[map[string]*routee] // replaced, never changed
	mu     sync.Mutex                         // of who replaces it
	ending []*routee                          // no longer in byPath, but not done with what they were sent
	closed bool
	ended  chan struct{} // made by close; closed once no worker is left
	// agent says whether this node answers questions about depths. The first routee turns it
	// on, and the end of the last one turns it off. StartAgent and StopAgent do so by hand.
	agent atomic.Bool
}

type routee struct {
	hub     *Hub
	path    string
	handle  RouteeFunc
	mailbox *mailbox
	handled atomic.Uint64
	failed  atomic.Uint64 // of those
	ails    atomic.Int64  // Instant until which it counts as one that cannot work; 0: it can
	workers sync.WaitGroup
	lines   logging.Limiter // a service that is down fails as many messages as come
}

func (r *routees) init(h *Hub) {
	r.hub = h
	r.byPath.Store(&map[string]*routee{})
}

// set puts a routee under a path, or removes the one that is there if one is nil. The caller holds mu.
func (r *routees) set(path string, one *routee) {
	all := maps.Clone(*r.byPath.Load())
	if all[path] = one; one == nil {
		delete(all, path)
	}
	r.byPath.Store(&all)
}

// Register makes a handler the routee of this node under a path. deregister removes it again, and
// waits until it has handled all that it was sent. So the handler itself must not call deregister.
func (h *Hub) Register(path string, f RouteeFunc, o RouteeOptions) (deregister func(), err error) {
	if err := checkPath(path); err != nil {
		return nil, fmt.Errorf("routee: %w", err)
	}
	if f == nil || o.Workers < 0 || o.MailboxSize < 0 || o.MailboxBytes < 0 {
		return nil, fmt.Errorf("routee %s: it needs a handler, and options of 0 (the default) or more", path)
	}
	workers := orDefault(o.Workers, 1)
	one := &routee{
		hub:     h,
		path:    path,
		handle:  f,
		mailbox: newMailbox(workers, orDefault(o.MailboxSize, 10_000), orDefault(o.MailboxBytes, 64<<20)),
		lines:   logging.Limiter{Every: time.Second},
	}
	r := &h.routees
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed:
		return nil, ErrStopped
	case r.find(path) != nil:
		return nil, fmt.Errorf("this node has a routee under %s already: take another path, or more Workers", path)
	}
	if r.set(path, one); len(*r.byPath.Load()) == 1 {
		r.agent.Store(true)
	}
	for range workers {
		one.workers.Go(func() { one.work(nil) })
	}
	return sync.OnceFunc(func() {
		r.mu.Lock()
		if r.find(path) == one { // it is not after Close
			if r.set(path, nil); len(*r.byPath.Load()) == 0 {
				r.agent.Store(false)
			}
			r.ending = append(r.ending, one)
		}
		r.mu.Unlock()
		r.end(one)
	}), nil
}

// end lets routees finish that no message can find any more.
func (r *routees) end(all ...*routee) {
	for _, one := range all {
		one.mailbox.close()
	}
	for _, one := range all {
		one.workers.Wait()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ending = slices.DeleteFunc(r.ending, func(one *routee) bool { return slices.Contains(all, one) })
}

func checkPath(path string) error {
	switch {
	case path == "" || len(path) > protocol.MaxName:
		return fmt.Errorf("a path has 1 to %d bytes, as /user/worker; %q has %d", protocol.MaxName, path, len(path))
	case !utf8.ValidString(path): // metrics and JSON show it
		return fmt.Errorf("the path %q is no UTF-8", path)
	}
	return nil
}

func orDefault(n, def int) int {
	if n == 0 {
		return def
	}
	return n
}

// StartAgent makes this node answer questions about the depths of its mailboxes.
// Register does so with the first routee, and the end of the last routee stops it.
// SmallestMailbox passes over a node that does not answer.
func (h *Hub) StartAgent() { h.routees.agent.Store(true) }

// StopAgent stops those answers. For SmallestMailbox, and for those who wait for
// routees, this node then has none.
func (h *Hub) StopAgent() { h.routees.agent.Store(false) }

func (r *routees) find(path string) *routee { return (*r.byPath.Load())[path] }

// MailboxStats says how one routee of this node is doing.
type MailboxStats struct {
	Path    string
	Depth   uint64 // messages that wait or are being handled
	Handled uint64 // since it was registered
	Failed  uint64 // of those: the handler returned an error or panicked
}

// Mailboxes lists this node's routees, by path. A routee that was removed stays in the list until
// it has handled what it was sent. If another one has its path by then, the depths are added up.
func (h *Hub) Mailboxes() (out []MailboxStats) {
	r := &h.routees
	r.mu.Lock()
	defer r.mu.Unlock()
	// The map has no order: the list is sorted by path, and routees that end come first.
	for _, one := range slices.AppendSeq(slices.Clone(r.ending), maps.Values(*r.byPath.Load())) {
		s := MailboxStats{one.path, one.mailbox.depth(), one.handled.Load(), one.failed.Load()}
		if i := slices.IndexFunc(out, func(o MailboxStats) bool { return o.Path == s.Path }); i >= 0 {
			s.Depth += out[i].Depth
			out[i] = s
			continue
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b MailboxStats) int { return strings.Compare(a.Path, b.Path) })
	return out
}

func (r *routees) deliver(from sharding.Member, m *protocol.Route) {
	l := letter{from: from, ask: m.Ask, payload: m.Payload}
	if m.Deadline > 0 {
		l.until = time.Now().Add(time.Duration(min(m.Deadline,
			int64(24*time.Hour/time.Millisecond))) * time.Millisecond)
	}
	status, why := protocol.RouteNoRoutee, ""
	if one := r.find(m.Path); one != nil {
		var ok bool
		if why, ok = one.mailbox.put(l); ok {
			return
		}
	}
	if why != "" {
		status = protocol.RouteBusy
	} else { // there is none, or it was just taken away
		why = "node " + string(r.hub.cfg.Self.Node) + " has no routee under this path"
	}
	r.refuse(m.Path, &l, status, why)
}

// refuse answers an Ask that no routee has begun. A Tell becomes a dead letter, and
// so does a message to a path without a routee.
func (r *routees) refuse(path string, l *letter, status protocol.RouteStatus, why string) {
	if l.ask == 0 || status == protocol.RouteNoRoutee {
		r.hub.dead(path, l.from, l.ask != 0, len(l.payload), why)
	}
	if l.ask == 0 {
		return
	}
	r.hub.reply(l.from, &protocol.RouteReply{Ask: l.ask, Status: status, Payload: []byte(why)}, l.until)
}

func (r *routees) tellDepths(to sharding.Member, q *protocol.DepthQuery) {
	if !r.agent.Load() && len(q.Paths) > 0 { // without a path it is a probe of the connection
		return
	}
	answer := &protocol.Depths{ID: q.ID}
	for _, path := range q.Paths {
		one := r.find(path)
		if one == nil {
			continue
		}
		depth := one.mailbox.depth()
		// A routee that fails at once has an empty mailbox, and would get everything.
		if sharding.Instant(one.ails.Load()) > r.hub.cfg.Now() {
			depth = protocol.NoDepth
		}
		answer.Depths = append(answer.Depths, protocol.PathDepth{Path: path, Depth: depth})
	}
	_ = r.hub.send(to, answer) // said there; the next question comes soon
}

func (r *routees) close(ctx context.Context) error {
	r.mu.Lock()
	if !r.closed {
		r.closed, r.ended = true, make(chan struct{})
		r.ending = slices.AppendSeq(r.ending, maps.Values(*r.byPath.Load())) // unordered: each by itself
		r.byPath.Store(&map[string]*routee{})
		if len(r.ending) == 0 {
			close(r.ended)
		} else {
			go func(all []*routee) {
				defer close(r.ended)
				r.end(all...)
			}(slices.Clone(r.ending))
		}
	}
	r.mu.Unlock()
	select {
	case <-r.ended:
		return nil
	case <-ctx.Done():
		select {
		case <-r.ended: // before that
			return nil
		default:
		}
		err := fmt.Errorf("routees are still busy: %w", ctx.Err())
		for _, m := range r.hub.Mailboxes() {
			if m.Depth > 0 {
				err = fmt.Errorf("%w; messages left under %s: %d", err, m.Path, m.Depth)
			}
		}
		return err
	}
}

// work is a worker: it handles a batch of messages, and then what comes.
func (o *routee) work(batch []letter) {
	i := 0
	defer func() {
		if i == len(batch) {
			return
		}
		// The handler has ended its goroutine, as t.FailNow of a test does.
		// That is an end of this message, not of the worker.
		o.settle(&batch[i], protocol.RouteFailed, []byte("the routee ended its goroutine (runtime.Goexit)"), false)
		o.mailbox.free(&batch[i])
		o.workers.Go(func() { o.work(batch[i+1:]) })
	}()
	for {
		for ; i < len(batch); i++ {
			o.serve(&batch[i])
			o.mailbox.free(&batch[i])
		}
		if batch, i = o.mailbox.take(batch), 0; len(batch) == 0 {
			return
		}
	}
}

func (o *routee) serve(l *letter) {
	if l.ask != 0 && o.hub.withdrawer != nil {
		skipped := o.hub.withdrawer.SkipWithdrawn(l.from, l.ask)
		if skipped { // nobody waits for a reply
			return
		}
	}
	ctx := o.hub.ctx
	if ctx.Err() != nil && l.ask != 0 { // a Tell is tried all the same: nobody could send it again
		o.hub.routees.refuse(o.path, l, protocol.RouteBusy, "the node is being stopped")
		return
	}
	if !l.until.IsZero() {
		if time.Now().After(l.until) {
			o.hub.routees.refuse(o.path, l, protocol.RouteLate, "its deadline passed while it was queued")
			return
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, l.until)
		defer cancel()
	}
	status, reply, late := o.call(ctx, l.payload)
	o.settle(l, status, reply, late)
}

// settle counts a message that was handled, and answers an Ask.
func (o *routee) settle(l *letter, status protocol.RouteStatus, reply []byte, late bool) {
	o.handled.Add(1)
	switch status {
	case protocol.RouteOK:
		if o.ails.Load() != 0 {
			o.ails.Store(0)
		}
	case protocol.RouteBusy:
		o.failed.Add(1)
		o.ails.Store(int64(o.hub.cfg.Now().Add(ailsFor)))
		o.hub.routees.refuse(o.path, l, status, string(reply))
		return
	default:
		o.failed.Add(1)
	}
	switch {
	case l.ask == 0 && status == protocol.RouteCut:
		o.hub.dead(o.path, l.from, false, len(l.payload), "the node was stopped before it was handled: "+string(reply))
		return
	case l.ask == 0:
		if status != protocol.RouteOK {
			if ok, hidden := o.lines.Pass("error"); ok {
				o.hub.cfg.Logger.Warn("a routee could not handle a message",
					"path", o.path, "from", l.from, "error", string(reply), "repeated", hidden)
			}
		}
		return
	case late: // the asker's own context says it better: nobody knows what was done
		return
	}
	o.hub.reply(l.from, &protocol.RouteReply{Ask: l.ask, Status: status, Payload: reply}, l.until)
}

// ailsFor is how long SmallestMailbox sends nothing to a routee that could not work.
const ailsFor = 5 * time.Second

// call runs the handler, and returns its answer or the text of its error. A panic counts as an error,
// also if a method of the error itself panics. late says that the handler gave up at the deadline.
func (o *routee) call(ctx context.Context, payload []byte) (status protocol.RouteStatus, reply []byte, late bool) {
	defer func() {
		if v := recover(); v != nil {
			if ok, hidden := o.lines.Pass("panic"); ok {
				stack := strings.TrimSpace(string(debug.Stack()))
				o.hub.cfg.Logger.Error("a routee panicked", "path", o.path, "panic", v, "stack", stack, "repeated",
					hidden)
			}
			status, reply, late = protocol.RouteFailed, fmt.Appendf(nil, "the routee panicked: %v", v), false
		}
	}()
	reply, err := o.handle(ctx, payload)
	own := err == nil || !errors.As(err, new(relayed))
	switch {
	case err == nil:
		return protocol.RouteOK, reply, false
	case own && errors.Is(err, sharding.ErrBadMessage):
		return protocol.RouteBadMessage, []byte(err.Error()), false
	case own && errors.Is(err, ErrBusy):
		return protocol.RouteBusy, []byte(strings.TrimPrefix(err.Error(), ErrBusy.Error()+": ")), false
	case o.hub.ctx.Err() != nil && endsWithTheNode(err):
		return protocol.RouteCut, []byte(err.Error()), false
	}
	late = errors.Is(err, context.DeadlineExceeded) && errors.Is(ctx.Err(), context.DeadlineExceeded)
	return protocol.RouteFailed, []byte(err.Error()), late
}

// endsWithTheNode says whether a handler failed because its node ends: its context
// was cancelled, or what it sent to other routees could not be handled any more.
func endsWithTheNode(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, ErrGone) || errors.Is(err, ErrStopped)
}
