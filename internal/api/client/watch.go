package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
)

const (
	maxEvent      = 4 << 20
	streamSilence = 3 * httpapi.StreamPulse
)

// Load gives the load of the nodes.
func (c *Client) Load(ctx context.Context) (httpapi.LoadView, error) {
	return get[httpapi.LoadView](ctx, c, "/cluster/load", nil)
}

// Hottest is GET /cluster/load/entities.
func (c *Client) Hottest(ctx context.Context) (httpapi.HottestView, error) {
	return get[httpapi.HottestView](ctx, c, "/cluster/load/entities", nil)
}

var errStreamEnded = errors.New("the stream has ended")

// Stream is an open stream of server-sent events.
type Stream struct {
	client  *Client
	lines   *bufio.Scanner
	silence time.Duration
	silent  *time.Timer // ends the request after that
	// Close ends the stream.
	Close func()
}

// Events opens the stream of the events after one. Without follow it ends with the history.
func (c *Client) Events(ctx context.Context, after events.ID, follow bool) (*Stream, error) {
	return c.openStream(ctx, request{
		method: http.MethodGet,
		path:   "/cluster/events",
		query:  url.Values{"follow": {strconv.FormatBool(follow)}},
		header: http.Header{httpapi.LastEventHeader: {after.String()}},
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

	s := &Stream{client: c, lines: bufio.NewScanner(resp.Body), silence: silence, silent: silent}
	s.lines.Buffer(nil, maxLine)
	s.Close = func() {
		cancel(nil)
		resp.Body.Close()
	}
	if kind := resp.Header.Get("Content-Type"); kind != httpapi.EventStream {
		defer s.Close()
		_, err := c.bodyOf(resp, 0)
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

// next waits for an event. Its data is valid until the next call, and nil at the end of the stream.
func (s *Stream) next() (event string, data []byte, err error) {
	defer s.silent.Stop()
	for {
		s.silent.Reset(s.silence)
		more := s.lines.Scan()
		if err := s.lines.Err(); err != nil { // first, for the line may be half of one
			return "", nil, &UnreachableError{Address: s.client.base, Err: err}
		}
		if !more {
			return "", nil, nil
		}
		if name, ok := bytes.CutPrefix(s.lines.Bytes(), []byte("event: ")); ok {
			event = string(name)
		} else if data, ok := bytes.CutPrefix(s.lines.Bytes(), []byte("data: ")); ok {
			return event, data, nil
		}
	}
}
