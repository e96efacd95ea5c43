package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
)

// Answer is one answer of a watched command: a reply or a refusal.
type Answer struct {
	Reply   json.RawMessage `json:"reply,omitempty"`
	Refused *spec.Refusal   `json:"refused,omitempty"`
}

// Watch is an open watch of an entity.
type Watch struct{ stream *Stream }

// WatchEntity opens a watch of a reading command.
func (c *Client) WatchEntity(ctx context.Context, typ, id string, command []byte) (*Watch, error) {
	stream, err := c.openStream(ctx, request{
		method: http.MethodGet,
		path:   "/entities/" + spec.Segment(typ) + "/" + spec.Segment(id) + "/watch",
		query:  url.Values{"command": {string(command)}},
	}, 3*spec.WatchPulse, 6*protocol.MaxReply) // JSON may escape each byte of a refusal
	if err != nil {
		return nil, err
	}
	return &Watch{stream}, nil
}

// Next waits for an answer. The error is an *Error if the node has ended the watch with a problem.
func (w *Watch) Next() (Answer, error) {
	c := w.stream.client
	event, data, err := w.stream.next()
	switch {
	case err != nil:
		return Answer{}, err
	case data == nil:
		return Answer{}, &UnreachableError{Address: c.base, Err: errStreamEnded}
	case event == "":
		reply, err := decode[json.RawMessage](c, data)
		return Answer{Reply: reply}, err
	case event == "refused":
		refusal, err := decode[spec.Refusal](c, data)
		return Answer{Refused: &refusal}, err
	}
	return w.Next() // an event of a newer release
}

// Close ends the watch.
func (w *Watch) Close() { w.stream.Close() }
