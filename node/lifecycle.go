package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
)

// lifecycle is the state of a node between its start and its exit. Components see it through small interfaces of their
// own: they wait with Await until the node is ready, and stop it with Fail.
type lifecycle struct {
	ready   chan struct{} // closed once all components are open
	closing chan struct{} // closed when they begin to be closed, also after a failed start
	left    chan struct{} // closed by FinishLeave
	leave   sync.Once

	failed context.Context // ends with the first error that stops the node as its cause
	fail   context.CancelCauseFunc

	serving  atomic.Bool // ready is closed and closing is not; read for every message
	leaving  atomic.Bool
	stopping atomic.Bool
	stage    atomic.Pointer[string]
}

func newLifecycle() *lifecycle {
	failed, fail := context.WithCancelCause(context.Background())
	return &lifecycle{
		ready:   make(chan struct{}),
		closing: make(chan struct{}),
		failed:  failed,
		fail:    fail,
		left:    make(chan struct{}),
	}
}

// Ready is closed once all components are open.
func (l *lifecycle) Ready() <-chan struct{} { return l.ready }

// Closing is closed when the components begin to be closed.
func (l *lifecycle) Closing() <-chan struct{} { return l.closing }

// Stopping reports whether a graceful shutdown has begun.
func (l *lifecycle) Stopping() bool { return l.stopping.Load() }

// Leaving reports whether the node is out of Raft and its state is moving away.
func (l *lifecycle) Leaving() bool { return l.leaving.Load() }

// SetLeaving makes Leaving true.
func (l *lifecycle) SetLeaving() { l.leaving.Store(true) }

// FinishLeave begins the graceful shutdown of a node that has left its cluster.
func (l *lifecycle) FinishLeave() { l.leave.Do(func() { close(l.left) }) }

// Await blocks until the node is ready. It returns false if the node is closing or failed to start.
func (l *lifecycle) Await() bool {
	select {
	case <-l.ready:
		return !isClosed(l.closing)
	case <-l.closing:
		return false
	}
}

// Fail stops the node with an error. Only the first error counts.
func (l *lifecycle) Fail(err error) { l.fail(err) }

// SetStage records what the shutdown waits for.
func (l *lifecycle) SetStage(what string) { l.stage.Store(&what) }

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// closers closes the components that were opened, in reverse order.
type closers struct {
	list    []closer
	onClose func(what string) // is told which one closes next
}

type closer struct {
	what string
	f    func() error
}

// add registers how to close a component. what names it in the error if the shutdown takes too long.
func (c *closers) add(what string, f func() error) { c.list = append(c.list, closer{what, f}) }

// run starts a background task. Closing cancels its context and waits for it.
func (c *closers) run(ctx context.Context, what string, f func(context.Context)) {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	c.add(what, func() error { stop(); <-done; return nil })
}

func (c *closers) close() error {
	var errs []error
	for i := len(c.list) - 1; i >= 0; i-- {
		c.onClose(c.list[i].what)
		errs = append(errs, c.list[i].f())
	}
	return errors.Join(errs...)
}

// mutableHandler is a log handler that is muted when Run returns, because goroutines of libraries outlive their Close
// by a moment.
type mutableHandler struct {
	slog.Handler
	muted *atomic.Bool
}

func (h mutableHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return !h.muted.Load() && h.Handler.Enabled(ctx, l)
}

func (h mutableHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return mutableHandler{h.Handler.WithAttrs(attrs), h.muted}
}

func (h mutableHandler) WithGroup(name string) slog.Handler {
	return mutableHandler{h.Handler.WithGroup(name), h.muted}
}
