package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
)

// Run starts the node and serves until ctx ends, then drains and stops, bounded by shutdown_timeout. It returns nil
// after an orderly end, and an error that names the cause after a failed start, a fatal fault, an end that took too
// long, one that lost accepted tells, or a leave that left replicas behind. Of a node whose end took too long something
// may still run, and its data_dir may be locked, until the process ends. A node runs once.
func (n *Node) Run(ctx context.Context) error {
	if n.ran.Swap(true) {
		return errors.New("this node has run already: make another one with node.New")
	}
	parts := &closers{onClose: n.life.SetStage}
	cause := n.start(ctx, parts)
	started, graceful := cause == nil, false
	if started {
		cause, graceful = n.waitForStop(ctx)
	}
	timeout := abandonFatal
	if graceful {
		timeout = n.cfg.ShutdownTimeout
		n.deadline = time.Now().Add(timeout)
	}
	err := n.within(timeout, func() error {
		var errLeave error
		if graceful {
			errLeave = n.shutdown(errors.Is(context.Cause(ctx), sys.ErrInterrupted))
		}
		n.life.serving.Store(false)
		close(n.life.closing)
		return errors.Join(errLeave, parts.close())
	})
	if graceful {
		cause = errors.Join(context.Cause(n.life.failed), n.data.LostTells()) // a fault during the shutdown
	}
	err = errors.Join(cause, err)
	if err == nil && started {
		n.log.Info("stopped")
	}
	n.muted.Store(true)
	n.logs.Flush(logGrace)
	return err
}

// waitForStop blocks until the node must stop, either gracefully or because of a fault.
func (n *Node) waitForStop(ctx context.Context) (fault error, graceful bool) {
	select {
	case <-ctx.Done():
		n.log.Info("stopping: shards are handed off first", "timeout", n.cfg.ShutdownTimeout)
		return nil, true
	case <-n.life.left:
		n.log.Info("leaving the cluster")
		return nil, true
	case <-n.life.failed.Done():
		return context.Cause(n.life.failed), false
	}
}

// logGrace is how long Run waits for the last log lines to be written.
const logGrace = time.Second

// endGrace is how long closing the components may take beyond shutdown_timeout, which bounds the graceful part.
const endGrace = 5 * time.Second

// within runs the shutdown, and abandons it if it takes too long. Whatever a component does, SIGTERM stops the node.
func (n *Node) within(timeout time.Duration, end func() error) error {
	ended := make(chan error, 1)
	go func() { ended <- end() }()
	timer := time.NewTimer(timeout + endGrace)
	defer timer.Stop()
	select {
	case err := <-ended:
		return err
	case <-timer.C:
		return fmt.Errorf("shutdown took longer than shutdown_timeout (%s) plus %s, and was aborted while waiting "+
			"for %s; this node's shards fail over once its lease has expired",
			n.cfg.ShutdownTimeout, endGrace, *n.life.stage.Load())
	}
}
