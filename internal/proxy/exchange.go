package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
)

const (
	superviseInterval = 250 * time.Millisecond
	// leaseTimeout is how long the connections of a key outlast its lease. They pass nothing meanwhile.
	leaseTimeout = time.Second
	// silenceTimeout is how long connections to an owner stay open once it is known not to answer probes.
	silenceTimeout = 3 * time.Second
	// halfCloseTimeout is how long one direction of a WebSocket outlasts the other.
	halfCloseTimeout = 30 * time.Second
	writeBufferSize  = 4 << 10 // of net/http's server
)

var (
	errNoLease    = errors.New("this node has lost its lease: check its load and its link to the leader")
	errSilent     = errors.New("their owner does not answer probes")
	errNoResponse = errors.New("the connection closed before the response")
)

// exchange is one attempt to send a request to the next hop, and then its response or its upgraded connection.
type exchange struct {
	*request
	ctx    context.Context
	cancel context.CancelFunc
	key    *key     // set if the next hop is the server, and the request has a key
	to     location // set if the next hop is another node
	hop    *hopConn // set before the request is written
	// unlink lets ctx outlive the handler. It is nil unless the client has asked for an upgrade.
	unlink func() bool

	// Only the reader of the response uses these.
	served   bool // the server has responded with a status below 500
	pushes   bool // the response is a WebSocket or has no length
	accepted bool // the server has served its key
	begun    bool // some of its body has been read

	sent       atomic.Bool // the next hop may have the request
	early      atomic.Bool // the response has begun without 100 Continue
	copying    atomic.Bool // the response is being passed on
	halfClosed atomic.Pointer[time.Time]
	stream     atomic.Bool  // it is a WebSocket or the event stream of a GET, which does not end by itself
	waiting    atomic.Int32 // 0 unless it waits for the next hop; supervise raises it from 1 to 2
	began      time.Time
	healthy    time.Time // when supervise last found its lease or its owner
}

type exchangeKey struct{}

func exchangeOf(ctx context.Context) *exchange {
	x, _ := ctx.Value(exchangeKey{}).(*exchange)
	return x
}

func newTransport(idle time.Duration, dial func(context.Context, string) (net.Conn, error)) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			conn, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			c := &hopConn{Conn: conn}
			c.ctx, c.cancel = context.WithCancel(context.Background())
			return c, nil
		},
		// Transport repeats a GET whose reused connection breaks. This is the only hook that can prevent it.
		Proxy: func(r *http.Request) (*url.URL, error) {
			if x := exchangeOf(r.Context()); x != nil && x.sent.Load() {
				return nil, errNoResponse
			}
			return nil, nil
		},
		DisableCompression: true, IdleConnTimeout: idle, MaxIdleConnsPerHost: maxIdleConns,
		ExpectContinueTimeout: time.Minute, MaxResponseHeaderBytes: http.DefaultMaxHeaderBytes,
	}
}

// newExchange does not use the context of ReverseProxy, which would pass on 1xx responses without a lease check.
func (q *request) newExchange() *exchange {
	now := time.Now()
	x := &exchange{request: q, began: now, healthy: now}
	trace := &httptrace.ClientTrace{GotConn: x.beforeSend}
	if q.expects || q.isRepeatable() {
		trace.GotFirstResponseByte = func() { x.early.Store(true) }
		trace.Got100Continue = func() { x.early.Store(false) }
	}
	parent := q.in.Context()
	if q.wantsUpgrade() {
		parent = clientOf(q.in).ctx
	}
	x.ctx, x.cancel = context.WithCancel(httptrace.WithClientTrace(context.WithValue(parent, exchangeKey{}, x), trace))
	if q.wantsUpgrade() {
		x.unlink = context.AfterFunc(q.in.Context(), x.cancel)
	}
	q.last = x
	return x
}

// beforeSend checks the lease once there is a connection, since a dial can outlast a lease.
func (x *exchange) beforeSend(c httptrace.GotConnInfo) {
	x.hop = c.Conn.(*hopConn)
	repeated := x.sent.Swap(true) // before the check: either nothing is sent, or endLocked marks the key as used
	if x.awaitLease() != nil {
		x.cancel()
		c.Conn.Close()
		x.sent.Store(repeated)
		return
	}
	x.count()
}

// roundTrip sends the request. After an error the exchange has ended.
func (x *exchange) roundTrip(t *http.Transport, host string, out *http.Request) (*http.Response, error) {
	out = out.WithContext(x.ctx)
	out.URL.Scheme, out.URL.Host, out.Body = "http", host, x.body.reader(x)
	out.ProtoMajor, out.ProtoMinor = 1, 1 // Transport would ignore Expect if the client speaks HTTP/1.0
	x.waiting.Store(1)
	x.measureRequest()
	began := time.Now()
	res, err := t.RoundTrip(out)
	if err != nil && !x.isRelayed() && x.isRepeatable() && x.sent.Load() && !x.early.Load() {
		res, err = x.proxy.repeats.RoundTrip(out) // it sends nothing if the exchange has ended
	}
	x.waiting.Store(0)
	if !x.isRelayed() {
		x.measureResponse(began, res)
	}
	if err != nil {
		return nil, x.fail(err)
	}
	if err := x.checkResponse(res); err != nil {
		res.Body.Close()
		return nil, x.fail(err)
	}
	res.Header.Del(headerFailure)
	if _, upgraded := res.Body.(io.Writer); upgraded {
		x.stream.Store(true)
		return res, nil
	}
	events := strings.HasPrefix(strings.ToLower(res.Header.Get("Content-Type")), "text/event-stream")
	held := res.ContentLength > 0 && res.Body != http.NoBody && !events && !x.body.isUnread()
	res.Body = download{x, res.Body}
	if held {
		err = readAhead(res)
	}
	if err != nil {
		res.Body.Close()
		return nil, x.fail(err)
	}
	x.copying.Store(true)
	x.stream.Store(out.Method == http.MethodGet && events)
	return res, nil
}

// readAhead waits for as much of a body as net/http buffers before it sends the head. So a response that breaks off
// earlier can still be replaced by a failure, and the client always gets a status.
func readAhead(res *http.Response) error {
	start := make([]byte, min(res.ContentLength, writeBufferSize))
	_, err := io.ReadFull(res.Body, start)
	rest := io.LimitReader(res.Body, res.ContentLength-int64(len(start)))
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), rest), res.Body}
	return err
}

func (x *exchange) checkResponse(res *http.Response) error {
	if code := res.Header.Get(headerFailure); code != "" && x.isRelayed() {
		return parseFailure(code)
	}
	if x.isSuperseded() {
		return errMoved
	}
	return x.awaitLease()
}

// fail ends the exchange. The error that it returns allows another attempt if nothing was sent.
func (x *exchange) fail(err error) error {
	moved := x.ctx.Err() != nil && x.hasMoved()
	x.end()
	_, known := errors.AsType[failure](err)
	switch {
	case known:
		return err
	case !x.sent.Load():
		return fmt.Errorf("%w: %w", errUnavailable, err)
	case moved:
		return errMoved
	}
	return err
}

// hasMoved reports whether the key is leaving the server that the exchange is with, or has left it.
func (x *exchange) hasMoved() bool {
	if x.key == nil {
		return x.isSuperseded()
	}
	x.proxy.mu.Lock()
	defer x.proxy.mu.Unlock()
	return x.key.stopping
}

func (x *exchange) end() {
	x.proxy.mu.Lock()
	defer x.proxy.mu.Unlock()
	x.endLocked()
}

// endLocked closes the connection to the next hop, unless the response is complete. It may be called again.
func (x *exchange) endLocked() {
	x.cancel()
	if x.copying.Swap(false) { // a client that neither reads nor writes must not keep its connection
		c, deadline := http.NewResponseController(x.w), time.Now().Add(lingerTimeout)
		_, _ = c.SetReadDeadline(deadline), c.SetWriteDeadline(deadline) // they fail if it is closed
	}
	if _, open := x.proxy.local[x]; open && x.key != nil {
		delete(x.key.exchanges, x)
		x.key.lease.AddConnections(-1)
		x.key.lease.Touch()
		if x.sent.Load() {
			x.key.lastUsed = time.Now()
		}
	}
	delete(x.proxy.local, x)
	delete(x.proxy.relayed, x)
}

// awaitLease returns nil if bytes may pass between a client and the server now. supervise bounds the wait.
func (x *exchange) awaitLease() error {
	if err := x.ctx.Err(); err != nil || x.key == nil {
		return err
	}
	return x.key.lease.Wait(x.ctx)
}

func (x *exchange) isRelayed() bool { return x.to != location{} }

// isSuperseded reports whether this entry node knows of a later epoch.
func (x *exchange) isSuperseded() bool {
	if !x.isRelayed() || x.id == "" {
		return false
	}
	r := x.proxy.cluster.Shards.Locate(x.proxy.name, x.id)
	return r != nil && r.Epoch > x.to.Epoch
}

// supervise ends the exchanges that cannot go on, so that their clients reconnect. A paused owner closes nothing.
func (p *Proxy) supervise(ctx context.Context) {
	for wait.For(ctx, superviseInterval) == nil {
		p.stopLeavingKeys()
		now, silent := time.Now(), p.cluster.Silent()
		for _, x := range p.exchanges() {
			healthy, timeout, cause := x.key == nil || x.key.lease.Held(), leaseTimeout, errNoLease
			if x.isRelayed() {
				healthy, timeout, cause = !slices.Contains(silent, x.to.Owner), silenceTimeout, errSilent
			}
			if healthy {
				x.healthy = now
			}
			// A slow client may still read a response that the previous owner has completed.
			stream, stalled := x.stream.Load(), x.waiting.Load() == 2
			x.waiting.CompareAndSwap(1, 2)
			expired := now.Sub(x.healthy) >= timeout
			if expired {
				p.warn("proxied connections were closed", cause)
			} else if since := x.halfClosed.Load(); since != nil {
				expired = now.Sub(*since) >= halfCloseTimeout
			}
			if expired || stream && p.stopping.Load() || (stream || stalled) && x.isSuperseded() {
				x.end()
			}
		}
	}
}

func (p *Proxy) exchanges() []*exchange {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]*exchange, 0, len(p.local)+len(p.relayed))
	return slices.AppendSeq(slices.AppendSeq(all, maps.Keys(p.local)), maps.Keys(p.relayed))
}

// download is the bytes from the next hop. It checks the lease after each read, so what it returns was produced before
// any other owner began.
type download struct {
	x *exchange
	io.ReadCloser
}

func (d download) Read(b []byte) (int, error) {
	d.x.waiting.Store(1)
	n, err := d.ReadCloser.Read(b)
	d.x.waiting.Store(0)
	if n > 0 {
		d.x.measureRead(n)
	}
	if d.x.stream.Load() && d.x.isSuperseded() {
		return 0, errMoved
	}
	if err := d.x.awaitLease(); err != nil {
		return 0, err
	}
	return n, err
}
