package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// life is how far a node is between its start and its end. Whoever brings something in waits with await until all
// parts stand; whoever cannot go on ends the node with fail.
type life struct {
	ran      atomic.Bool
	ready    chan struct{} // closed once all parts stand
	fatal    chan error    // has the first error that ends the node
	leave    chan struct{} // closed by endForGood
	leaveOne sync.Once
	leaving  atomic.Bool // its raft server is out, and its state moves away
	stopping atomic.Bool // an orderly end has begun
	serves   atomic.Bool // ready is closed and ended is not: each message asks
	deadline time.Time   // of an orderly end; Run's, and zero without one
	// ended is closed when the parts begin to be taken down, also after a start that failed: what still waits gives up.
	ended  chan struct{}
	stage  atomic.Pointer[string] // what the end waits for
	silent atomic.Bool            // the log has had its last line
}

func newLife() life {
	return life{
		ready: make(chan struct{}),
		fatal: make(chan error, 1),
		leave: make(chan struct{}),
		ended: make(chan struct{}),
	}
}

// await waits until the node's parts stand; false says that they are being taken down, or never stood.
func (l *life) await() bool {
	select {
	case <-l.ended:
		return false
	default:
	}
	select {
	case <-l.ready:
		return true
	case <-l.ended:
		return false
	}
}

// fail ends the node with an error; the first one counts.
func (l *life) fail(err error) {
	select {
	case l.fatal <- err:
	default:
	}
}

// endForGood ends the node in order, as one that has left its cluster.
func (l *life) endForGood() { l.leaveOne.Do(func() { close(l.leave) }) }

// ends notes what the end of the node waits for.
func (l *life) ends(what string) { l.stage.Store(&what) }

// endGrace is what the end of the parts may take beyond shutdown_timeout, which is the drain's and the goodbyes'.
const endGrace = 5 * time.Second

// within runs the end of the node, and gives it up where it takes longer than patience: whatever the parts do, SIGTERM
// ends the node.
func (n *Node) within(patience time.Duration, end func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- end() }()
	timer := time.NewTimer(patience + endGrace)
	defer timer.Stop()
	select {
	case err := <-ended:
		return err
	case <-timer.C:
		return fmt.Errorf("the end took longer than shutdown_timeout (%s) and %s: given up while it waited for %s; "+
			"what was served here is taken over once its lease has lapsed",
			n.cfg.ShutdownTimeout, endGrace, *n.stage.Load())
	}
}

// Run starts the node and serves until ctx ends, then drains and stops, bounded by shutdown_timeout. It returns nil
// after an orderly end, and an error that names the cause after a failed start, a fatal fault, or an end that took too
// long. Of a node whose end took too long something may still run, and its data_dir may be locked, until the process
// ends. A node runs once.
func (n *Node) Run(ctx context.Context) error {
	if n.ran.Swap(true) {
		return errors.New("this node has run already: make another one with node.New")
	}
	parts := &closers{ending: n.ends}
	cause := n.start(ctx, parts)
	started, orderly := cause == nil, false
	if started {
		cause, orderly = n.serveUntilEnd(ctx)
	}
	patience := abandonFatal
	if orderly {
		patience = n.cfg.ShutdownTimeout
		n.deadline = time.Now().Add(patience)
	}
	err := n.within(patience, func() error {
		if orderly {
			n.shutdown()
		}
		n.serves.Store(false)
		close(n.ended)
		return errors.Join(cause, parts.close())
	})
	if err == nil && started {
		n.log.Info("stopped")
	}
	n.silent.Store(true)
	return err
}

// serveUntilEnd waits until the node is to end: in order, or because of a fault.
func (n *Node) serveUntilEnd(ctx context.Context) (fault error, orderly bool) {
	select {
	case <-ctx.Done():
		n.log.Info("stopping: shards are handed off first", "timeout", n.cfg.ShutdownTimeout)
		return nil, true
	case <-n.leave:
		n.log.Info("leaving the cluster")
		return nil, true
	case err := <-n.fatal:
		return err, false
	}
}

// closers end the parts that have started, the last one first.
type closers struct {
	list   []closer
	ending func(what string) // is told which one ends now
}

type closer struct {
	what string
	f    func() error
}

// add notes how a part ends. what names it where an end takes too long.
func (c *closers) add(what string, f func() error) { c.list = append(c.list, closer{what, f}) }

// run starts a goroutine of the node's own. At the end its context ends, and then it is waited for.
func (c *closers) run(ctx context.Context, what string, f func(context.Context)) {
	ctx, stop := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	c.add(what, func() error { stop(); <-done; return nil })
}

func (c *closers) close() error {
	var errs []error
	for i := len(c.list) - 1; i >= 0; i-- {
		c.ending(c.list[i].what)
		errs = append(errs, c.list[i].f())
	}
	return errors.Join(errs...)
}

// endable is a log handler that falls silent once the node has said its last word: goroutines of libraries outlive
// their Close by a moment.
type endable struct {
	slog.Handler
	ended *atomic.Bool
}

func (e endable) Enabled(ctx context.Context, l slog.Level) bool {
	return !e.ended.Load() && e.Handler.Enabled(ctx, l)
}

func (e endable) WithAttrs(attrs []slog.Attr) slog.Handler {
	return endable{e.Handler.WithAttrs(attrs), e.ended}
}

func (e endable) WithGroup(name string) slog.Handler {
	return endable{e.Handler.WithGroup(name), e.ended}
}
