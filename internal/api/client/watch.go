package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
)

const (
	maxEvent      = 4 << 20
	streamSilence = 3 * spec.StreamPulse
)

var errStreamEnded = errors.New("the stream has ended")

// Stream is an open stream of server-sent events.
type Stream struct {
	client  *Client
	events  *wire.EventReader
	silence time.Duration
	silent  *time.Timer // ends the request after that
	cursor  string      // of the latest event that had an ID
	// Close ends the stream.
	Close func()
}

// Events opens the stream of the events after one. Without follow it ends with the history.
func (c *Client) Events(ctx context.Context, after events.ID, follow bool) (*Stream, error) {
	return c.openStream(ctx, request{
		method: http.MethodGet,
		path:   "/cluster/events",
		query:  url.Values{"follow": {strconv.FormatBool(follow)}},
		header: http.Header{spec.LastEventHeader: {after.String()}},
	}, streamSilence, maxEvent)
}

func (c *Client) openStream(ctx context.Context, r request, silence time.Duration, maxLine int) (*Stream, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	silent := time.AfterFunc(silence, func() { cancel(context.DeadlineExceeded) })
	defer silent.Stop()
	resp, err := c.send(ctx, r)
	if err != nil {
		cancel(nil)
		return nil, err
	}

	s := &Stream{client: c, silence: silence, silent: silent}
	s.events = wire.NewEventReader(resp.Body, maxLine, func() { silent.Reset(silence) })
	s.Close = func() {
		cancel(nil)
		resp.Body.Close()
	}
	if kind := resp.Header.Get("Content-Type"); kind != wire.EventStream {
		defer s.Close()
		_, err := c.bodyOf(resp)
		return nil, cmp.Or(err, c.foreign(kind))
	}
	return s, nil
}

// Next waits for an event of the cluster. It gives nil once the node has ended the stream.
func (s *Stream) Next() (*events.Event, error) {
	_, data, err := s.next()
	if data == nil {
		return nil, err
	}
	return decode[*events.Event](s.client, data)
}

// next waits for an event with data, which is nil at the end of the stream. An event with a problem is an *Error.
func (s *Stream) next() (event string, data []byte, err error) {
	s.silent.Reset(s.silence)
	defer s.silent.Stop()
	for {
		e, err := s.events.Next()
		s.cursor = cmp.Or(e.Cursor, e.ID, s.cursor)
		switch {
		case errors.Is(err, io.EOF):
			return "", nil, nil
		case err != nil:
			return "", nil, &UnreachableError{Address: s.client.base, Err: err}
		case e.Name == wire.ProblemEvent:
			p, err := decode[wire.Problem](s.client, []byte(e.Data))
			return "", nil, cmp.Or[error](err, &Error{p})
		case e.Data != "":
			return e.Name, []byte(e.Data), nil
		}
	}
}
