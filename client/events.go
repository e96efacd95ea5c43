package client

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/droverhq/drover/sharding"
)

// event is a server-sent event.
type event struct{ name, id, data string }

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
		if f.isFinal() || !r.client.pause(ctx, f, r.retries, r.giveUp) {
			return r.client.readError(ctx, f)
		}
		r.retries++
		n = t.anyNode(id, connections)
	}
}

// openEvents requests a stream of server-sent events.
func (n *node) openEvents(ctx context.Context, target string) (*response, *failure) {
	r, f := n.open(ctx, request{method: http.MethodGet, target: target})
	if f != nil {
		return nil, f
	}
	if r.StatusCode != http.StatusOK || r.contentType() != "text/event-stream" {
		if _, f = r.readAll(); f == nil {
			f = n.foreignFailure(r.StatusCode)
		}
		return nil, f
	}
	return r, nil
}

// scanEvents calls take for each complete event, and progress after each line. It returns why the stream has ended, or
// nil if take has returned false.
func scanEvents(r *response, progress func(), take func(event) bool) *failure {
	lines := bufio.NewScanner(r.Body)
	lines.Buffer(nil, maxResponse)
	for e := (event{}); lines.Scan(); progress() {
		field, value, _ := bytes.Cut(lines.Bytes(), []byte{':'})
		switch value = bytes.TrimPrefix(value, []byte{' '}); {
		case string(field) == "event":
			e.name = string(value)
		case string(field) == "id":
			e.id = string(value)
		case string(field) == "data":
			e.data = string(value)
		case len(lines.Bytes()) > 0: // a comment, or an unknown field
		case e.name == "problem":
			return r.node.failureOf(0, []byte(e.data))
		case e != event{} && !take(e):
			return nil
		default:
			e = event{}
		}
	}
	if err := lines.Err(); err != nil {
		return r.broken(err)
	}
	return r.broken(io.ErrUnexpectedEOF)
}
