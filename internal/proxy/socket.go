package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/net/forward"
)

const (
	// idleBufferSize is what a direction of a quiet WebSocket holds if it cannot wait without a buffer, as with TLS.
	idleBufferSize = 2 << 10
	// borrowTimeout is how long such a direction waits with a buffer of the pool.
	borrowTimeout = 100 * time.Millisecond
)

var errBadUpgrade = errors.New("the server switched to a protocol that was not requested, or before the request's end")

// socket is an upgraded connection. It outlives its handler, so that net/http's goroutines, buffers, request and
// response can be collected. Each direction has a goroutine, and the last one to finish closes both connections.
//
// When the exchange ends, the connection to the next hop closes at once. The client has lingerTimeout to read a close
// frame, and what it sends meanwhile is discarded, because a reset could destroy that frame.
type socket struct {
	*exchange
	client   *clientConn
	frames   frames      // towards the client; only downstream uses it
	finished atomic.Bool // one direction has ended
}

// detach passes on a 101 response, starts a socket and ends the handler. It returns only if it has done none of that.
func (q *request) detach(res *http.Response) error {
	x, wanted := q.last, res.Request.Header.Get("Upgrade")
	_, upgraded := res.Body.(io.Writer)
	if !upgraded || q.body.isUnread() || wanted == "" || !strings.EqualFold(wanted, res.Header.Get("Upgrade")) {
		return errBadUpgrade
	}
	_, buffered, err := http.NewResponseController(q.w).Hijack()
	if err != nil {
		return err
	}
	s := &socket{exchange: x, client: clientOf(q.in)}
	q.proxy.sockets.Add(1)
	x.unlink()
	x.unlink, q.w, q.in, q.last, q.body.buffered = nil, nil, nil, nil, nil
	context.AfterFunc(x.ctx, func() {
		time.AfterFunc(lingerTimeout, s.client.cancel) // bufferedReader could clear a deadline
		s.hop.Close()
	})

	// With an expired deadline, the body yields only what Transport has read ahead. Errors recur in the next read.
	_ = x.hop.SetReadDeadline(time.Unix(1, 0))
	fromHop, _ := io.ReadAll(res.Body)
	_ = x.hop.SetReadDeadline(time.Time{})
	fromClient, _ := buffered.Peek(buffered.Reader.Buffered())
	res.Body = nil
	err = cmp.Or(res.Write(buffered), buffered.Flush())
	if err != nil {
		s.client.Close()
	}
	go s.upstream(slices.Clone(fromClient))
	go s.downstream(fromHop)
	panic(http.ErrAbortHandler)
}

// upstream copies from the client to the next hop, beginning with the bytes that have already been read.
func (s *socket) upstream(read []byte) {
	err := relay(read, s.client.Conn, s.toHop)
	switch {
	case s.ctx.Err() != nil:
		_ = relay(nil, s.client.Conn, func([]byte) error { return nil })
		s.finish(nil)
	case errors.Is(err, io.EOF):
		s.finish(closeWrite(s.hop.Conn))
	default:
		s.finish(err)
	}
}

// downstream copies from the next hop to the client, beginning with the bytes that have already been read.
func (s *socket) downstream(read []byte) {
	err := relay(read, s.hop.Conn, s.toClient)
	ended := s.checkOwner() != nil
	if ended && s.frames.mayClose() && s.client.ctx.Err() == nil {
		_, _ = s.client.Write(restartFrame) // the client may be gone
	}
	if ended || errors.Is(err, io.EOF) {
		err = s.client.CloseWrite()
	}
	s.finish(err)
}

func (s *socket) toHop(b []byte) error {
	s.client.touch()
	if err := s.awaitLease(); err != nil {
		s.end()
		return err
	}
	s.count()
	_, err := s.hop.Write(b)
	return err
}

func (s *socket) toClient(b []byte) error {
	s.measureRead(len(b))
	if err := s.checkOwner(); err != nil {
		return err
	}
	n, err := s.client.Write(b)
	s.frames.advance(b[:n])
	return err
}

// checkOwner ends the exchange unless what has been read so far was produced before any other owner began.
func (s *socket) checkOwner() error {
	err := s.awaitLease()
	if err == nil && s.isSuperseded() {
		err = errMoved
	}
	if err != nil {
		s.end()
	}
	return err
}

// finish ends one direction. An error ends the other one too.
func (s *socket) finish(err error) {
	last := s.finished.Swap(true)
	if last || err != nil {
		s.client.Close()
		s.end()
	}
	if last {
		s.proxy.sockets.Add(-1)
	} else {
		s.halfClosed.Store(new(time.Now()))
	}
}

// relay passes on the bytes that have already been read, and then all from a connection. It returns the first error,
// which may be io.EOF.
func relay(read []byte, from net.Conn, pass func([]byte) error) (err error) {
	if len(read) > 0 {
		err = pass(read)
	}
	next := unbufferedReader(from)
	if next == nil {
		next = bufferedReader(from)
	}
	for err == nil {
		var b []byte
		b, err = next()
		if len(b) > 0 {
			err = cmp.Or(pass(b), err)
		}
		if cap(b) == forward.BufferSize {
			forward.Buffers.Put(b[:forward.BufferSize])
		}
	}
	return err
}

// bufferedReader returns a function that reads into a small buffer, or into one of the pool if the previous read has
// filled its buffer. The caller returns the latter to the pool. A read may yield neither bytes nor an error.
func bufferedReader(from net.Conn) func() ([]byte, error) {
	small, filled := make([]byte, idleBufferSize), false
	return func() ([]byte, error) {
		b := small
		if filled {
			b = forward.Buffers.Get()
			_ = from.SetReadDeadline(time.Now().Add(borrowTimeout)) // it fails if it is closed
		}
		n, err := from.Read(b)
		if filled {
			_ = from.SetReadDeadline(time.Time{})
			if errors.Is(err, os.ErrDeadlineExceeded) {
				err = nil
			}
		}
		filled = n == len(b)
		return b[:n], err
	}
}
