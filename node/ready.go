package node

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// readyEvery is how often WaitReady looks.
const readyEvery = 20 * time.Millisecond

// WaitReady returns once the node serves its role, as /readyz tells it over HTTP. Run has to be at work meanwhile. If
// the context ends first, or the node does, the error says what is missing.
func (n *Node) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(readyEvery)
	defer tick.Stop()
	missing := errors.New("the node does not run yet")
	for {
		if isClosed(n.life.ready) {
			if missing = n.lacks(); missing == nil {
				return nil
			}
		}
		select {
		case <-tick.C:
		case <-n.life.closing:
			return fmt.Errorf("the node stopped before it was ready: %w", missing)
		case <-ctx.Done():
			return fmt.Errorf("the node is not ready: %w (%w)", missing, ctx.Err())
		}
	}
}

// lacks names the first condition that does not hold.
func (n *Node) lacks() error {
	for _, c := range n.admin.Ready().Conditions {
		if !c.OK {
			return fmt.Errorf("%s: %s", c.Name, c.Why)
		}
	}
	return nil
}

// Waiting says what the node still needs before it serves, in the words of GET /readyz; it is empty once the node
// serves. A program that embeds a node tells its service manager or its load balancer by this.
func (n *Node) Waiting() string {
	if isClosed(n.life.closing) {
		return "the node has stopped"
	}
	if !isClosed(n.life.ready) {
		return "the node has not started yet"
	}
	for _, c := range n.admin.Ready().Conditions {
		if !c.OK {
			return c.Why
		}
	}
	return ""
}
