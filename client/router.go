package client

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/droverhq/drover/sharding"
)

// AskRouter sends a message as JSON through a router, and decodes the routee's answer into reply, which may be nil. The
// client token needs a router with access = "client". A routee's error is a *[sharding.EntityError], and an unknown
// router is [sharding.ErrNoType]. An unknown outcome is never retried, because routees have no idempotency keys.
func (c *Client) AskRouter(ctx context.Context, router string, message, reply any) error {
	answer, err := c.sendToRouter(ctx, router, modeAsk, message)
	if err != nil || reply == nil {
		return err
	}
	if err := json.Unmarshal(answer[1:], reply); err != nil {
		return fmt.Errorf("the routee has handled the message, but its reply does not fit %T: %w", reply, err)
	}
	return nil
}

// TellRouter is like [Client.AskRouter], but returns once a node has accepted the message.
func (c *Client) TellRouter(ctx context.Context, router string, message any) error {
	_, err := c.sendToRouter(ctx, router, modeTell, message)
	return err
}

func (c *Client) sendToRouter(ctx context.Context, router, mode string, value any) ([]byte, error) {
	text, err := encodeJSON(value)
	if err != nil {
		return nil, err
	}
	if router == "" {
		return nil, fmt.Errorf("%w: the router's name is empty", sharding.ErrNoType)
	}
	r := request{method: http.MethodPost, body: text}
	return c.sendOnce(ctx, c.routerTable(router), mode, r, func(deadline time.Time) string {
		return "/routers/" + segment(router) + timeoutQuery(deadline) + "&mode=" + mode
	})
}

// sendOnce sends JSON to any node, and retries only what was not done. target gets the deadline of an attempt.
func (c *Client) sendOnce(
	ctx context.Context, t *table, mode string, r request, target func(time.Time) string,
) ([]byte, error) {
	s := call{table: t, deadline: deadlineOf(ctx), forward: true, message: &message{
		id: strconv.Itoa(rand.Int()), mode: mode, // the ID spreads the calls over the addresses
	}}
	s.budget, s.started = s.table.budget, time.Now()
	r.contentType, r.trace = "application/json", c.traceOf(ctx)
	for {
		n, _ := s.destination()
		if f := s.await(ctx, n, s.deadline); f != nil {
			return nil, s.errorOf(ctx, f)
		}
		r.deadline = s.attemptDeadline()
		r.target = target(r.deadline)
		reply, f := n.exchange(ctx, r, mode)
		if f == nil {
			s.budget.recordSuccess()
			return reply, nil
		}
		if f.outcome == unknown {
			s.unknown = &failure{outcome: unknown, err: f.err, timedOut: time.Until(s.deadline) < minAttempt}
			return nil, s.errorOf(ctx, s.unknown)
		}
		if f.isFinal() || !s.retry(ctx, n, f, false, s.deadline) {
			return nil, s.errorOf(ctx, f)
		}
		s.failed = n
	}
}

// routerTable returns a table without a map, which keeps the health of the addresses and the router's retry budget.
func (c *Client) routerTable(router string) *table {
	found, ok := c.routers.Load(router)
	if !ok {
		found, _ = c.routers.LoadOrStore(router, c.newTable(""))
	}
	return found.(*table)
}
