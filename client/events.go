package client

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
)

// event is a server-sent event.
type event struct{ name, id, data string }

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
