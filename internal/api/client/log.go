package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding/protocol"
)

func logPath(typ, id string) string {
	return "/entities/" + spec.Segment(typ) + "/" + spec.Segment(id) + "/log"
}

// ReadLog returns a page of an entity's log.
func (c *Client) ReadLog(ctx context.Context, typ, id string, query url.Values) (spec.LogView, error) {
	return fetch[spec.LogView](ctx, c, request{method: http.MethodGet, path: logPath(typ, id), query: query})
}

// LogStream is an open stream of an entity's log.
type LogStream struct{ stream *Stream }

// FollowLog opens a stream of the entries after a position.
func (c *Client) FollowLog(ctx context.Context, typ, id, after string) (*LogStream, error) {
	r := request{method: http.MethodGet, path: logPath(typ, id), query: url.Values{"follow": {"1"}, "after": {after}}}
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

// Close ends the stream.
func (s *LogStream) Close() { s.stream.Close() }
