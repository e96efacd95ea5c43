package client

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/sharding/protocol"
)

// ListEntities returns a page of the entities that have a state. An empty cursor means the first page.
func (c *Client) ListEntities(ctx context.Context, typ, prefix, after string, limit int, partial bool) (
	httpapi.EntityListView, error,
) {
	query := url.Values{"prefix": {prefix}, "after": {after}, "limit": {strconv.Itoa(limit)}}
	if partial {
		query.Set("partial", "1")
	}
	return get[httpapi.EntityListView](ctx, c, "/entities/"+segment(typ), query)
}

// Answer is one answer of a watched command: a reply or a refusal.
type Answer struct {
	Reply   json.RawMessage  `json:"reply,omitempty"`
	Refused *httpapi.Refusal `json:"refused,omitempty"`
}

// Watch is an open watch of an entity.
type Watch struct{ stream *Stream }

// WatchEntity opens a watch of a reading command.
func (c *Client) WatchEntity(ctx context.Context, typ, id string, command []byte) (*Watch, error) {
	stream, err := c.openStream(ctx, request{
		method: http.MethodGet,
		path:   "/entities/" + segment(typ) + "/" + segment(id) + "/watch",
		query:  url.Values{"command": {string(command)}},
	}, 3*httpapi.WatchPulse, 6*protocol.MaxReply) // JSON may escape each byte of a refusal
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
		reply, err := decode[json.RawMessage](c, bytes.Clone(data))
		return Answer{Reply: reply}, err
	case event == "refused":
		refusal, err := decode[httpapi.Refusal](c, data)
		return Answer{Refused: &refusal}, err
	case event == "problem":
		body, err := decode[httpapi.Body](c, data)
		if err == nil {
			err = &Error{body}
		}
		return Answer{}, err
	}
	return w.Next() // an event of a newer release
}

// Close ends the watch.
func (w *Watch) Close() { w.stream.Close() }
