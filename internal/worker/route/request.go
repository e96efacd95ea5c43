package route

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/net/forward"
)

const (
	// A body is buffered, and so can be repeated, if it has at most maxBody bytes and all have at most maxBodies.
	maxBody   = 1 << 20
	maxBodies = 64 << 20
	// A refused request is repeated when its shard changes, and otherwise with a backoff.
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
	// nameDelay is how long an edit of the names may take to reach a node. A name is unknown or paused if a node still
	// says so after that. If none answers within nameTimeout, the router cannot tell.
	nameDelay   = 200 * time.Millisecond
	nameTimeout = 3 * time.Second
	// flushDelay is how long a part of a response of known length waits for the rest. Other responses do not wait.
	flushDelay = 10 * time.Millisecond
)

// request is a client's request. It is the transport of its own ReverseProxy.
type request struct {
	router *Router
	w      http.ResponseWriter
	in     *http.Request
	key    string // or "", which any server takes

	buffered []byte // the body, or its start if it is streamed
	streamed bool
	reserved int64          // of Router.bodies
	upload   *io.PipeReader // a streamed body, once it is being sent

	conn    *conn // of the current attempt, or nil
	written int64 // to conn before that attempt
}

type requestKey struct{}

// ServeHTTP routes a client's request.
func (r *Router) ServeHTTP(w http.ResponseWriter, in *http.Request) {
	forward.EscapePath(in.URL)
	key, err := r.cfg.Key.Key(in)
	switch {
	case in.Method == http.MethodConnect:
		r.refuse(w, errBadRequest, "CONNECT is not supported")
		return
	case err != nil:
		r.refuse(w, errBadRequest, err.Error())
		return
	}
	if upgrade := in.Header["Upgrade"]; upgrade != nil && !strings.EqualFold(upgrade[0], "websocket") {
		delete(in.Header, "Upgrade") // another protocol, such as h2c, could carry requests for other keys
	}
	q := &request{router: r, w: w, in: in, key: key}
	if in.ContentLength != 0 {
		defer func() { r.bodies.Release(q.reserved) }()
		if q.readBody() != nil {
			r.refuse(w, errBadRequest, errBadRequest.Error())
			return
		}
		in = new(*in)
		in.Body = io.NopCloser(in.Body) // from Go 1.27, ReverseProxy closes it, which waits for a client that pauses
	}
	proxy := httputil.ReverseProxy{
		Rewrite: q.rewrite, Transport: q, ErrorHandler: q.fail, ErrorLog: quiet, BufferPool: forward.Buffers,
		FlushInterval: flushDelay, ModifyResponse: q.respond,
	}
	if in.Header["Upgrade"] != nil {
		w = upgrader{w}
	}
	proxy.ServeHTTP(w, in)
}

// expectsAndUploads reports whether, from Go 1.27, the ResponseWriter may wait for a read of the body.
func (q *request) expectsAndUploads() bool {
	return q.upload != nil && q.in.ProtoAtLeast(1, 1) && q.in.Header.Get("Expect") != ""
}

// respond prepares the writer for a server's response.
func (q *request) respond(res *http.Response) error {
	if res.StatusCode == http.StatusSwitchingProtocols {
		return nil
	}
	q.closeIfNeeded()
	q.w.Header()["Content-Type"] = nil // otherwise net/http guesses a missing one
	if q.expectsAndUploads() {
		forward.RespondDirectly(q.w, q.in, q.in.Context().Value(clientKey{}).(io.Writer), res)
	}
	return nil
}

// closeIfNeeded makes the response the last of its connection if the body is streamed or the router is stopping.
func (q *request) closeIfNeeded() {
	if q.streamed { // the server may go on reading while it responds, or never read the rest
		_ = http.NewResponseController(q.w).EnableFullDuplex() // HTTP/1 always supports it
	}
	if q.streamed || q.router.stopping.Load() {
		q.w.Header().Set("Connection", "close")
	}
}

// readBody buffers the body if there is room. One of unknown length is read until it ends or proves too large.
func (q *request) readBody() (err error) {
	size := q.in.ContentLength
	if size < 0 {
		size = maxBody
	}
	if size > maxBody || !q.router.bodies.TryAcquire(size) {
		q.streamed = true
		return nil
	}
	q.reserved = size
	if q.in.ContentLength > 0 {
		q.buffered = make([]byte, size)
		_, err = io.ReadFull(q.in.Body, q.buffered)
		return err
	}
	q.buffered, err = io.ReadAll(io.LimitReader(q.in.Body, maxBody+1))
	q.streamed, q.reserved = len(q.buffered) > maxBody, min(size, int64(cap(q.buffered)))
	q.router.bodies.Release(size - q.reserved)
	return err
}

func (q *request) rewrite(r *httputil.ProxyRequest) {
	forward.RewriteClient(r)
	delete(r.Out.Header, "Expect") // net/http answers it when the body is read
	r.Out.Trailer = nil            // it could have the key's header, or a reserved one
	r.Out.URL.Scheme = "http"
	r.Out.URL.RawQuery = r.In.URL.RawQuery // ReverseProxy drops the parameters that it cannot parse
	if q.key != "" {
		r.Out.Header["Drover-Key"] = []string{url.PathEscape(q.key)}
	}
}

// RoundTrip returns the response of the key's server. It must not use q.w, to which the transport may write interim
// responses until it has returned.
func (q *request) RoundTrip(out *http.Request) (*http.Response, error) {
	trace := httptrace.ContextClientTrace(out.Context()) // ReverseProxy has made it for this request
	trace.GotConn = q.gotConn
	if !q.in.ProtoAtLeast(1, 1) { // the client would take an interim response for the final one
		trace.Got1xxResponse = nil
	}
	return q.route(out.WithContext(context.WithValue(out.Context(), requestKey{}, q)))
}

// route waits for a server, and tries again for as long as none has run the request and its time lasts.
func (q *request) route(out *http.Request) (*http.Response, error) {
	r, ctx, began := q.router, out.Context(), time.Now()
	var missing time.Time // since when the name has been unknown or paused
	for backoff := time.Duration(0); ; {
		to, confirmed := r.table.find(q.key)
		pause := r.cfg.WaitTimeout
		switch {
		case to.err == nil:
			if backoff > 0 {
				r.repeated.Add(1)
				out = out.Clone(ctx) // the transport may still be reading the previous one
			}
			res, err := q.send(out, to)
			if !errors.Is(err, errUnavailable) || q.streamed {
				return res, err
			}
			backoff = min(max(2*backoff, minBackoff), maxBackoff)
			pause, missing = backoff/2+rand.N(backoff/2), time.Time{}
		case errors.Is(to.err, errUnavailable):
			missing = time.Time{}
		case errors.Is(to.err, errUnknownName), errors.Is(to.err, errPaused):
			if missing.IsZero() {
				missing = time.Now()
			}
			if confirmed.Sub(missing) > nameDelay {
				return nil, to.err
			} else if time.Since(missing) > nameTimeout {
				return nil, errUnavailable
			}
			pause = nameDelay / 2
		default:
			return nil, to.err
		}
		left := r.cfg.WaitTimeout - time.Since(began)
		if left <= 0 {
			return nil, errUnavailable
		}
		if err := r.table.await(ctx, q.key, to, min(pause, left)); err != nil {
			return nil, err
		}
	}
}

// send makes one attempt. The error is errUnavailable only if the server has not run the request.
func (q *request) send(out *http.Request, to target) (*http.Response, error) {
	out.URL.Host, q.conn = to.address, nil
	if q.key != "" {
		out.Header["Drover-Epoch"] = []string{to.epoch}
	}
	switch {
	case q.streamed:
		q.upload = interruptible(io.MultiReader(bytes.NewReader(q.buffered), out.Body))
		out.Body = q.upload
	case out.Body != nil:
		out.Body = io.NopCloser(bytes.NewReader(q.buffered))
	}
	res, err := q.router.transport.RoundTrip(out)
	switch {
	case err == nil && res.StatusCode == http.StatusMisdirectedRequest:
		res.Body.Close()
		return nil, errUnavailable
	case err == nil:
		q.router.answered.Add(1)
		return res, nil
	case out.Context().Err() != nil: // the transport may still be writing
		return nil, errInterrupted
	case !q.wasWritten():
		return nil, errUnavailable
	case q.conn.timedOut.Load():
		return nil, errTimeout
	}
	return nil, errInterrupted
}

// interruptible returns a reader whose Close ends a pending Read. Transport reports a broken connection only after its
// read of the body has returned, which a client that pauses would delay.
func interruptible(body io.Reader) *io.PipeReader {
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, body)
		w.CloseWithError(err)
	}()
	return r
}

func (q *request) gotConn(info httptrace.GotConnInfo) {
	q.conn = info.Conn.(*conn)
	q.written = q.conn.written.Load()
	q.conn.upload.Store(q.upload)
}

// wasWritten reports whether any byte of the current attempt has left the router.
func (q *request) wasWritten() bool { return q.conn != nil && q.conn.written.Load() > q.written }

// preventReplay is Transport.Proxy, which runs before each of the transport's own attempts. After a reused connection
// breaks, that would repeat a GET, or anything with an Idempotency-Key, although the server may have run it.
func preventReplay(out *http.Request) (*url.URL, error) {
	if out.Context().Value(requestKey{}).(*request).wasWritten() {
		return nil, errInterrupted
	}
	return nil, nil
}

func (q *request) fail(w http.ResponseWriter, out *http.Request, err error) {
	if out.Context().Err() != nil { // the client has gone
		panic(http.ErrAbortHandler)
	}
	q.closeIfNeeded()
	if q.expectsAndUploads() {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(responseGrace)) // HTTP/1 always supports it
	}
	f, _ := errors.AsType[failure](err)
	q.router.refuse(w, f, f.Error())
}
