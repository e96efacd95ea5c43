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
)

// pacer decides how long a call waits between its attempts.
type pacer struct {
	started   time.Time
	retries   int
	overloads int
	notBefore map[*node]time.Time // by each node's Retry-After
	last      *failure
}

// record notes a failed attempt, and returns the pause before the next one. A 503 means overload only if the request
// was not direct: a direct one also gets it during a failover, which a forwarded one waits out at the node.
func (p *pacer) record(n *node, f *failure, direct bool) time.Duration {
	p.last = f
	p.retries++
	if !f.busy || direct {
		limit := min(max(failoverPause, (time.Since(p.started)-failoverTime)/2), maxPause)
		return max(backoff(p.retries-1, limit), f.retryAfter)
	}
	if p.notBefore == nil {
		p.notBefore = map[*node]time.Time{}
	}
	p.notBefore[n] = time.Now().Add(f.busyFor)
	p.overloads++
	return backoff(p.overloads-1, maxPause)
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
