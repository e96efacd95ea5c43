package client

import (
	"context"
	"maps"
	"net/http"
	"net/url"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
)

// logRequest moves a cursor in the parameter after to its header.
func logRequest(typ, id string, query url.Values) request {
	r := request{method: http.MethodGet, query: maps.Clone(query)}
	r.path = "/entities/" + spec.Segment(typ) + "/" + spec.Segment(id) + "/log"
	if after, cursor := wire.SplitCursor(query.Get("after")); cursor != "" {
		r.query.Set("after", after)
		r.header = http.Header{wire.LogCursorHeader: {cursor}}
	}
	return r
}

// ReadLog returns a page of an entity's log.
func (c *Client) ReadLog(ctx context.Context, typ, id string, query url.Values) (spec.LogView, error) {
	return fetch[spec.LogView](ctx, c, logRequest(typ, id, query))
}

// LogStream is an open stream of an entity's log.
type LogStream struct{ stream *Stream }

// FollowLog opens a stream of the entries after a position or a cursor.
func (c *Client) FollowLog(ctx context.Context, typ, id, after string) (*LogStream, error) {
	r := logRequest(typ, id, url.Values{"follow": {"1"}, "after": {after}})
	stream, err := c.openStream(ctx, r, 3*spec.WatchPulse, 2*protocol.MaxReply)
	if err != nil {
		return nil, err
	}
	return &LogStream{stream}, nil
}

// Next waits for an entry. Trimmed entries show as a gap in the positions. The error is an *Error if the node has ended
// the stream with a problem.
func (s *LogStream) Next() (contract.Entry, error) {
	for c := s.stream.client; ; {
		switch event, data, err := s.stream.next(); {
		case err != nil:
			return contract.Entry{}, err
		case data == nil:
			return contract.Entry{}, &UnreachableError{Address: c.base, Err: errStreamEnded}
		case event == "":
			return decode[contract.Entry](c, data)
		}
	}
}

// Cursor returns the cursor of the latest event, or "" if there was none.
func (s *LogStream) Cursor() string { return s.stream.cursor }

// Close ends the stream.
func (s *LogStream) Close() { s.stream.Close() }
