package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/forward"
)

const (
	// maxBufferedBody is the size up to which a body travels with its headers. A larger one waits for the owner's
	// consent, which takes a round trip.
	maxBufferedBody = 16 << 10
)

// request is a request that this node has received, from a client or from an entry node.
type request struct {
	proxy *Proxy
	w     http.ResponseWriter // nil after an upgrade, like in and last
	in    *http.Request
	id    string // its key, if it has one
	body  requestBody
	last  *exchange // the latest attempt; earlier ones have ended

	fromClient bool      // it has arrived on the public listener
	expects    bool      // the client waits for 100 Continue
	continued  sync.Once // answerExpect has been called
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// serve passes the request to send, and copies the response.
func (q *request) serve(
	rewrite func(*httputil.ProxyRequest), send roundTripper, fail func(http.ResponseWriter, *http.Request, error),
) {
	unread := false     // the response began before the end of the request
	incomplete := false // ReverseProxy has begun to copy the response, and not finished
	unframed := false   // only closing the connection ends the response
	defer func() {
		if incomplete { // ReverseProxy can abort before its timer has flushed the head
			_ = http.NewResponseController(q.w).Flush() // the client may be gone
		} else if unframed {
			clientOf(q.in).setLinger(-1)
		}
		if q.last != nil {
			q.last.copying.Store(false)
			q.last.end()
		}
		if unread { // net/http would wait for the rest without a deadline
			_ = http.NewResponseController(q.w).SetReadDeadline(time.Now())
			q.in.Body.Close()
			clientOf(q.in).sending.Store(!incomplete || !unframed)
		}
	}()
	if q.wantsUpgrade() {
		q.id = strings.Clone(q.id) // or the socket would hold the whole request line
	}
	q.w.Header()["Content-Type"] = nil // otherwise net/http guesses a missing one
	transport := func(out *http.Request) (*http.Response, error) {
		out.URL.RawQuery = q.in.URL.RawQuery // ReverseProxy drops the parameters that it cannot parse
		out.Header.Del("Expect")
		if err := q.body.open(out); err != nil {
			return nil, errBadRequest
		}
		res, err := send(out)
		unread = q.body.isUnread()
		if unread {
			// The response can overtake the first read of the body. Only an early one that is no success refuses it.
			q.answerExpect(err == nil && (!q.last.early.Load() || res.StatusCode < http.StatusMultipleChoices))
			// The server may go on reading while it responds, or never read the rest.
			_ = http.NewResponseController(q.w).EnableFullDuplex() // HTTP/1 always supports it
			q.w.Header().Set("Connection", "close")
		}
		if q.fromClient {
			q.proxy.endKeepAlive(q.w)
		}
		return res, err
	}
	reverse := httputil.ReverseProxy{
		Rewrite: rewrite, Transport: roundTripper(transport), ErrorHandler: fail,
		ErrorLog: quiet, BufferPool: forward.Buffers,
		ModifyResponse: func(res *http.Response) error {
			if res.StatusCode == http.StatusSwitchingProtocols {
				return q.detach(res)
			}
			if unread && q.hasExpect() {
				forward.RespondDirectly(q.w, q.in, clientOf(q.in), res)
			}
			incomplete, unframed = true, res.ContentLength < 0 && !q.in.ProtoAtLeast(1, 1)
			if unframed { // only a reset tells the client that it has broken off
				clientOf(q.in).setLinger(0)
			}
			return nil
		},
	}
	if streamsBody(q.in) { // readAhead skips a response that precedes the end of the request
		reverse.FlushInterval = -1
	}
	in := q.in
	if in.ContentLength != 0 { // from Go 1.27, ReverseProxy closes the body, which would wait for a client that pauses
		in = new(*in)
		in.Body = io.NopCloser(in.Body)
	}
	reverse.ServeHTTP(q.w, in)
	incomplete = false
}

func (q *request) wantsUpgrade() bool { return q.in.Header.Get("Upgrade") != "" }

// isRepeatable reports whether proxy.retry_get allows the server to receive the request twice.
func (q *request) isRepeatable() bool {
	safe := q.in.Method == http.MethodGet || q.in.Method == http.MethodHead
	return q.proxy.cfg.Type.Proxy.RetryGet && safe && q.in.ContentLength == 0
}

// hasExpect reports whether the sender, a client or an entry node, may wait for 100 Continue.
func (q *request) hasExpect() bool { return q.in.ProtoAtLeast(1, 1) && q.in.Header.Get("Expect") != "" }

// answerExpect sends 100 Continue if the body is wanted and its sender waits for that. Only the first call counts, so
// it cannot use w at the same time as the response.
func (q *request) answerExpect(wanted bool) {
	q.continued.Do(func() {
		if wanted && q.hasExpect() {
			q.w.WriteHeader(http.StatusContinue)
		}
	})
}

// requestBody can be sent in another attempt unless started is set.
type requestBody struct {
	buffered          []byte
	source            io.Reader // nil if the body is buffered or empty
	started, finished atomic.Bool
}

// streamsBody reports whether a request's body may be too large to buffer.
func streamsBody(r *http.Request) bool {
	return r.ContentLength < 0 || r.ContentLength > maxBufferedBody
}

func (b *requestBody) open(r *http.Request) (err error) {
	if streamsBody(r) {
		b.source = r.Body
	} else if r.ContentLength > 0 {
		b.buffered = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, b.buffered)
	}
	return err
}

func (b *requestBody) isStreamed() bool { return b.source != nil }

// isUnread reports whether some of the body has yet to be read.
func (b *requestBody) isUnread() bool { return b.isStreamed() && !b.finished.Load() }

// reader returns the body for one attempt.
func (b *requestBody) reader(x *exchange) io.ReadCloser {
	switch {
	case b.isStreamed():
		return io.NopCloser(upload{x})
	case b.buffered != nil:
		return io.NopCloser(bytes.NewReader(b.buffered))
	}
	return nil
}

// upload reads a streamed body under the lease.
type upload struct{ *exchange }

func (u upload) Read(b []byte) (int, error) {
	if u.early.Load() && !u.body.started.Load() { // reading would send 100 Continue ahead of that response
		if err := wait.For(u.ctx, expectTimeout); err != nil {
			return 0, err
		}
	}
	u.body.started.Store(true) // before the check: either this attempt stops, or no other one begins
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	if u.body.finished.Load() { // net/http closes the source once the response begins
		return 0, io.EOF
	}
	u.answerExpect(true)
	n, err := u.readSource(b)
	u.body.finished.Store(errors.Is(err, io.EOF))
	if err := u.awaitLease(); err != nil {
		return 0, err
	}
	return n, err
}

// readSource returns when the next hop's connection closes, even if the client pauses. Transport waits for it before
// it reports a failure.
func (u upload) readSource(b []byte) (int, error) {
	var n int
	own, done := forward.Buffers.Get(), make(chan error, 1)
	go func() {
		var err error
		n, err = u.body.source.Read(own[:min(len(b), len(own))])
		done <- err
	}()
	select {
	case err := <-done:
		defer forward.Buffers.Put(own)
		return copy(b, own[:n]), err
	case <-u.hop.ctx.Done():
		return 0, errNoResponse
	}
}
