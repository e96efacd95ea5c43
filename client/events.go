package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/sharding"
)

// reconnector keeps a stream of an entity open, on any node.
type reconnector struct {
	client  *Client
	giveUp  time.Time // zero after the first event
	retries int       // since the latest event
}

// run calls stream for each connection, first with the entity's owner. It returns nil once stream does.
func (r *reconnector) run(ctx context.Context, typ sharding.TypeName, id string, stream func(*node) *failure) error {
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	t, err := r.client.tableOf(ctx, typ, r.giveUp)
	if err != nil {
		return err
	}
	n, _ := t.route(id)
	for connections := 1; ; connections++ {
		f := stream(n)
		if f == nil {
			return nil
		}
		d := max(backoff(r.retries, maxPause), f.retryAfter)
		if f.overloaded {
			d = overloadBackoff(f, r.retries)
		}
		// An address that has worked is retried, whatever a proxy answers.
		final := f.isFinal() && (!f.foreign || !r.giveUp.IsZero())
		if final || !r.client.pause(ctx, d, r.giveUp) {
			return r.client.readError(ctx, f)
		}
		r.retries++
		n = t.anyNode(id, connections)
	}
}

// openEvents requests a stream of server-sent events.
func (n *node) openEvents(ctx context.Context, target, logCursor string) (*response, *failure) {
	r, f := n.open(ctx, request{method: http.MethodGet, target: target, logCursor: logCursor})
	if f != nil {
		return nil, f
	}
	if r.StatusCode != http.StatusOK || r.contentType() != wire.EventStream {
		if _, f = r.readAll(); f == nil {
			f = n.foreignFailure(r.StatusCode)
		}
		return nil, f
	}
	n.silence.stopChecks(r.listener) // a stream is quiet most of the time
	return r, nil
}

// scanEvents calls take for each complete event, and progress after each line. It returns why the stream has ended, or
// nil if take has returned false.
func scanEvents(r *response, progress func(), take func(wire.Event) bool) *failure {
	for events := wire.NewEventReader(r.Body, maxResponse, progress); ; progress() {
		switch e, err := events.Next(); {
		case errors.Is(err, io.EOF):
			return r.broken(io.ErrUnexpectedEOF)
		case err != nil:
			return r.broken(err)
		case e.Name == wire.ProblemEvent:
			return r.node.failureOf(0, []byte(e.Data))
		case !take(e):
			return nil
		}
	}
}
