package client

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
	// During the first failoverTime of a call, in which a failover ends, no pause is longer than failoverPause.
	failoverTime  = 2 * time.Second
	failoverPause = 50 * time.Millisecond
	// overloadPause is the least pause after overload. A line of a batch has no Retry-After.
	overloadPause = time.Second
	// After freeRetries other 503s to forwarded requests, each retry is taken from the retry budget.
	freeRetries = 2
)

// pacer decides how long a call waits between its attempts.
type pacer struct {
	budget    *retryBudget // of the call's type
	started   time.Time
	retries   int
	refusals  int                 // 503s without overload to forwarded requests
	notBefore map[*node]time.Time // by each node's Retry-After
	last      *failure
}

// retry notes a failed attempt, waits until the next one is due, and reports whether there should be one. A direct
// request gets a 503 during a failover, which a forwarded one waits out at the node. So only the retries of a forwarded
// one slow down.
func (p *pacer) retry(ctx context.Context, n *node, f *failure, direct bool, deadline time.Time) bool {
	c := n.client
	p.last = f
	p.retries++
	if f.overloaded {
		return c.awaitBudget(ctx, p.budget, overloadBackoff(f, 0), deadline)
	}
	if !f.busy || direct {
		limit := min(max(failoverPause, (time.Since(p.started)-failoverTime)/2), maxPause)
		return c.pause(ctx, max(backoff(p.retries-1, limit), f.retryAfter), deadline)
	}
	if p.notBefore == nil {
		p.notBefore = map[*node]time.Time{}
	}
	p.notBefore[n] = time.Now().Add(f.busyFor)
	d := backoff(p.refusals, maxPause)
	if p.refusals++; p.refusals > freeRetries {
		return c.awaitBudget(ctx, p.budget, d, deadline)
	}
	return c.pause(ctx, d, deadline)
}

// await waits for the rest of a node's Retry-After. If the call cannot, it returns the latest failure.
func (p *pacer) await(ctx context.Context, n *node, deadline time.Time) *failure {
	if at, ok := p.notBefore[n]; ok && time.Until(at) > 0 && !n.client.pause(ctx, time.Until(at), deadline) {
		return p.last
	}
	return nil
}

// backoff returns an exponentially growing pause with jitter.
func backoff(retries int, limit time.Duration) time.Duration {
	d := min(firstPause<<min(retries, 10), limit)
	return d/2 + rand.N(d/2)
}

// overloadBackoff returns the pause after overload, with jitter.
func overloadBackoff(f *failure, doublings int) time.Duration {
	d := max(f.busyFor, overloadPause<<min(doublings, 3))
	return d + rand.N(d/2)
}

// awaitBudget waits for d and then for budget, and reports whether a refused call may retry. Otherwise it returns just
// before the deadline, so that a caller in a loop adds no load either.
func (c *Client) awaitBudget(ctx context.Context, budget *retryBudget, d time.Duration, deadline time.Time) bool {
	budget.recordRefusal()
	margin := min(max(time.Until(deadline)/4, minAttempt), time.Second) // a later retry would be cut short
	if d < time.Until(deadline)-margin && c.pause(ctx, d, deadline) &&
		budget.acquire(ctx, c.life, time.Until(deadline)-margin) {
		return true
	}
	c.pause(ctx, time.Until(deadline)-minAttempt, time.Time{})
	return false
}

// pause waits before a retry. It returns false if there should be none. A zero deadline means none.
func (c *Client) pause(ctx context.Context, d time.Duration, deadline time.Time) bool {
	if !deadline.IsZero() && time.Until(deadline) < d+minAttempt {
		return false
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
	case <-c.life.Done():
	}
	return false
}
