package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/sharding"
)

const (
	connectTimeout = endpoint.ConnectTimeout
	probeInterval  = time.Second
	leaveInterval  = time.Second
	// maxResponse bounds a body, a line of a batch and an event. JSON may escape each byte of the largest reply.
	maxResponse = 32 << 20
	codecType   = "application/vnd.drover.codec"
)

// node is one address, as the table of one type knows it.
type node struct {
	client *Client
	table  *table
	host   string
	isSeed bool // it is in Config.Addresses, and not only advertised

	down      atomic.Bool
	probing   atomic.Bool
	leftAt    atomic.Pointer[time.Time]
	silence   silence
	direct    lane
	forwarded lane

	takesStreams atomic.Bool // by its response to the latest batch
}

// isUp reports whether calls should go to the node. One that is down is probed in the background, so that no call waits
// to find out whether it is back.
func (n *node) isUp() bool {
	if !n.down.Load() {
		return true
	}
	n.probe()
	return false
}

// leave replaces the connections to a configured address that has failed, which may stand for other nodes too. It does
// so at most once in leaveInterval, because all nodes may fail alike.
func (n *node) leave() {
	last := n.leftAt.Load()
	if !n.isSeed || n.client.transport == nil || last != nil && time.Since(*last) < leaveInterval {
		return
	}
	first := n.leftAt.CompareAndSwap(last, new(time.Now()))
	if first {
		n.client.transport.Leave(n.host)
	}
}

func (n *node) probe() {
	if n.probing.Swap(true) {
		return
	}
	go func() {
		defer n.probing.Store(false)
		life := n.client.life
		f := n.ping(connectTimeout)
		if n.down.Store(f != nil && f.outcome != rejected && !f.overloaded); n.down.Load() {
			select {
			case <-time.After(probeInterval):
			case <-life.Done():
			}
		}
	}()
}

// attempt sends a message once: in a batch if many are in flight, and otherwise in a request of its own.
func (n *node) attempt(ctx context.Context, m *message, direct bool, deadline time.Time) (reply []byte, f *failure) {
	l := &n.forwarded
	if direct {
		l = &n.direct
	}
	defer l.inFlight.Add(-1)
	batched, began := false, time.Now()
	if l.inFlight.Add(1) > batchAbove && !m.trace.sampled() && l.accepts(m) {
		reply, f, batched = l.ask(ctx, m, deadline)
	}
	if !batched {
		reply, f = n.single(ctx, m, direct, deadline)
	}
	// A batch ends at the earliest deadline of its calls, and a node's timer may be a little ahead.
	if f != nil && f.outcome == unknown && time.Until(deadline) <= deadline.Sub(began)/8 {
		f = &failure{outcome: unknown, err: f.err, timedOut: true}
	}
	return reply, f
}

func (n *node) single(ctx context.Context, m *message, direct bool, deadline time.Time) ([]byte, *failure) {
	r := request{
		method: http.MethodPost, direct: direct, key: m.key, trace: m.trace, deadline: deadline,
		target: entityPath(m.typ, m.id) + timeoutQuery(deadline) + "&mode=" + m.mode, mayRepeat: m.mayRepeat,
	}
	if m.mode != modeStart {
		// The transport may still read the body after the call has returned.
		r.contentType, r.body = codecType, bytes.Clone(m.payload[1:])
		if sharding.Format(m.payload[0]) == sharding.FormatJSON {
			r.contentType = "application/json"
		}
	}
	return n.exchange(ctx, r, m.mode)
}

// exchange sends the request of one message, and returns the payload of the reply to an ask.
func (n *node) exchange(ctx context.Context, r request, mode string) ([]byte, *failure) {
	response, f := n.open(ctx, r)
	if f != nil {
		return nil, f
	}
	body, f := response.readAll()
	switch contentType := response.contentType(); {
	case f != nil:
		return nil, f
	case mode != modeAsk && response.StatusCode != http.StatusOK:
		return nil, nil
	case response.StatusCode != http.StatusOK: // such as a gateway's 202
	case mode == modeAsk && contentType == codecType:
		return payloadOf(sharding.FormatCodec, body), nil
	case mode == modeAsk && contentType == "application/json":
		return payloadOf(sharding.FormatJSON, bytes.TrimSuffix(body, []byte{'\n'})), nil
	}
	return nil, n.foreignFailure(response.StatusCode)
}

func payloadOf(f sharding.Format, body []byte) []byte {
	return append(append(make([]byte, 0, 1+len(body)), byte(f)), body...)
}

func (n *node) get(ctx context.Context, r request, deadline time.Time) ([]byte, *failure) {
	r.method, r.deadline = http.MethodGet, deadline
	response, f := n.open(ctx, r)
	if f != nil {
		return nil, f
	}
	return response.readAll()
}

func typePath(t sharding.TypeName) string { return "/entities/" + segment(string(t)) }

func entityPath(t sharding.TypeName, id string) string { return typePath(t) + "/" + segment(id) }

func segment(s string) string {
	if s == "." || s == ".." { // a proxy would resolve them
		return strings.Repeat("%2E", len(s))
	}
	return url.PathEscape(s)
}

func timeoutQuery(deadline time.Time) string {
	return "?timeout=" + strconv.FormatInt(max(time.Until(deadline).Milliseconds(), 1), 10) + "ms"
}

// request is one HTTP request.
type request struct {
	method, target string
	contentType    string
	body           []byte
	stream         io.Reader // in place of body
	direct         bool
	key            string
	logCursor      string
	trace          trace
	deadline       time.Time // also for reading the response; zero: none
	written        func()    // called once the request is written, perhaps more than once; may be nil
	mayRepeat      bool      // it is given up if the node goes silent, as a GET always is
	silenced       func()    // called if the node goes silent and the request goes on; may be nil
	isProbe        bool
}

// response is an open response. Whoever gets one calls close or readAll.
type response struct {
	*http.Response
	node  *node
	ctx   context.Context
	abort context.CancelFunc // makes a read fail; it may be called from any goroutine
	stop  func() bool

	listener *listener   // nil for a probe
	silenced atomic.Bool // it was aborted because the node is silent
}

// open sends a request, and returns the response whatever its status.
func (n *node) open(ctx context.Context, r request) (*response, *failure) {
	c, out := n.client, &response{node: n}
	if c.life.Err() != nil {
		return nil, &failure{outcome: rejected, err: errClosed}
	}
	if !r.isProbe && n.isAbandoned() {
		return nil, notSent("not sent to %s: %v", n.host, errSilent)
	}
	if r.deadline.IsZero() {
		out.ctx, out.abort = context.WithCancel(ctx)
	} else {
		out.ctx, out.abort = context.WithDeadline(ctx, r.deadline)
	}
	out.stop = context.AfterFunc(c.life, out.abort)
	if err := out.ctx.Err(); err != nil {
		out.close()
		return nil, notSent("not sent to %s: %v", n.host, err)
	}

	// The request is known to be unsent only if the transport has looked for a connection and never had one. A custom
	// transport may report neither.
	var dialing, connected, slow atomic.Bool
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { dialing.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}
	if r.written != nil {
		trace.WroteRequest = func(httptrace.WroteRequestInfo) { r.written() }
	}
	defer time.AfterFunc(connectTimeout, func() {
		if dialing.Load() && !connected.Load() {
			slow.Store(true)
			out.abort()
		}
	}).Stop()
	if !r.isProbe {
		out.listener = n.listen(func() {
			if r.mayRepeat || r.method == http.MethodGet || dialing.Load() && !connected.Load() {
				out.silenced.Store(true)
				out.abort()
			} else if r.silenced != nil {
				r.silenced()
			}
		})
	}

	h, err := http.NewRequestWithContext(httptrace.WithClientTrace(out.ctx, trace), r.method,
		c.scheme+"://"+n.host+r.target, bytes.NewReader(r.body))
	if err != nil {
		out.close()
		return nil, &failure{outcome: rejected, err: err}
	}
	if r.stream != nil {
		h.Body, h.GetBody, h.ContentLength = io.NopCloser(r.stream), nil, -1
	}
	r.setHeaders(h.Header)
	err = c.authorize(h.Header)
	if err != nil {
		out.close()
		return nil, notSent("not sent to %s: %v", n.host, err)
	}
	if cluster := n.table.cluster.Load(); !n.isSeed && cluster != nil && *cluster != "" {
		h.Header["Drover-Cluster"] = []string{*cluster}
	}
	if out.Response, err = c.http.Do(h); err == nil {
		n.silence.hear()
		return out, nil
	}
	defer out.close()
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // without the URL, which has the entity's ID
	}
	if slow.Load() {
		n.down.Store(true)
		n.leave()
		err = fmt.Errorf("timeout after %s", connectTimeout)
	} else if out.silenced.Load() {
		err = errSilent
	}
	f := out.broken(err)
	if e, ok := errors.AsType[*net.OpError](err); !connected.Load() && (dialing.Load() || ok && e.Op == "dial") {
		f = notSent("no connection to %s: %v%s", n.host, err, tlsHint(err))
	}
	return nil, f
}

func (r *request) setHeaders(h http.Header) {
	if r.logCursor != "" {
		h[wire.LogCursorHeader] = []string{r.logCursor}
	}
	if path, _, _ := strings.Cut(r.target, "?"); strings.Contains(path, "%") { // a proxy may decode it
		h["Drover-Path"] = []string{path}
	}
	if r.contentType != "" {
		h["Content-Type"] = []string{r.contentType}
	}
	if r.direct {
		h["Drover-Route"], h["Drover-Keys"] = []string{"direct"}, []string{"1"}
	}
	if r.key != "" { // not Idempotency-Key, under which net/http would repeat the request by itself
		h["Drover-Command-Id"] = []string{r.key}
	}
	if r.trace.parent != "" {
		h["Traceparent"] = []string{r.trace.parent}
	}
	if r.trace.state != "" {
		h["Tracestate"] = []string{r.trace.state}
	}
}

// broken returns the failure of a request whose connection has failed, and updates the node's health.
func (r *response) broken(err error) *failure {
	switch ended := r.ctx.Err(); {
	case r.silenced.Load():
		err = errSilent
	case ended == nil:
		r.node.down.Store(true)
		r.node.leave()
	case errors.Is(ended, context.DeadlineExceeded): // the node hangs, or only the entity
		r.node.leave()
		r.node.probe()
	}
	return r.node.noAnswer(err)
}

// Read reads the body. Whatever arrives shows that the node is not silent.
func (r *response) Read(b []byte) (int, error) {
	n, err := r.Body.Read(b)
	if n > 0 {
		r.node.silence.hear()
	}
	return n, err
}

func (r *response) contentType() string {
	mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	return mediaType
}

// readAll returns the body of a success or the failure that the response describes, and closes it.
func (r *response) readAll() ([]byte, *failure) {
	defer r.close()
	body, err := io.ReadAll(io.LimitReader(r.Body, maxResponse+1))
	switch {
	case err != nil:
		return nil, r.broken(err)
	case len(body) > maxResponse:
		return nil, r.node.foreignFailure(r.StatusCode)
	case r.StatusCode/100 != 2:
		f := r.node.failureOf(r.StatusCode, body)
		if bytes.Contains(body, []byte(problemPrefix)) {
			f.busyFor = retryAfter(r.Header)
		} else if r.node.isSeed { // otherwise the retry goes elsewhere
			f.retryAfter = retryAfter(r.Header)
		}
		return nil, f
	}
	return body, nil
}

func (r *response) close() {
	if r.Response != nil {
		_ = r.Body.Close() // all that matters has been read
	}
	if r.listener != nil {
		r.node.silence.unlisten(r.listener)
	}
	r.stop()
	r.abort()
}
