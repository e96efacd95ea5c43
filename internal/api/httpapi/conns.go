package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// conns caps the connections of a server, so that they exhaust neither the node's file descriptors nor its memory,
// and keeps the last of them available for new clients and health probes:
//
//   - Above 7/8 of the cap, accepting a connection closes others on which the server is only waiting for the client,
//     longest wait first, and replies ask their clients to disconnect.
//   - Above 15/16 of the cap in running requests, further ones are refused, except for probes and operators' routes.
//   - The messages to one type, or its workers, may occupy half of the cap. Further ones are refused.
//   - At the cap, new connections wait in the kernel's backlog.
type conns struct {
	max      int64
	open     atomic.Int64
	requests atomic.Int64
	evicted  func() // counts a connection that was closed to make space
	// These count errOverloaded and errTypeOverloaded.
	refusedAll, refusedType func()
	gate                    gate
	saturation              saturation
	log                     *slog.Logger
	warned                  logging.Limiter

	mu     sync.Mutex
	all    map[*conn]struct{}
	byType map[string]int64 // requests that await replies, if they began while over a sixteenth of the cap was running
}

const (
	connBytes = 128 << 10 // of the memory limit, for each connection
	minConns  = 16
	// idleGrace is how long an idle connection is safe from eviction: its next request is probably on the way.
	idleGrace = time.Second
	// silentFor is the same for a connection that has sent nothing yet.
	silentFor = 200 * time.Millisecond
	// evictionSample is of how many candidates the oldest is evicted.
	evictionSample = 32
	acceptRetry    = 5 * time.Millisecond
)

// maxConns leaves half of the file descriptors to the store and to the connections between nodes.
func maxConns(files int, memory int64) int64 {
	return max(min(int64(files/2), memory/connBytes), minConns)
}

// crowded reports whether connections should be closed rather than kept alive.
func (cs *conns) crowded() bool { return cs.open.Load() > cs.max-cs.max/8 }

// overloaded reports whether running requests occupy the connections that are reserved for probes.
func (cs *conns) overloaded() bool {
	return min(cs.requests.Load(), cs.open.Load()) > cs.max-cs.max/16
}

var errOverloaded = &problem.Error{
	Kind:   problem.Unavailable,
	Detail: "this node is serving as many HTTP requests as its limits on open files and memory allow",
	Hint:   "retry later or use another node; docs/reference/limits.md says how to raise the limit",

	Overloaded: true,
}

var errTypeOverloaded = &problem.Error{
	Kind:   problem.Unavailable,
	Detail: "the requests for this type occupy half of this node's HTTP connections",
	Hint:   errOverloaded.Hint,

	Overloaded: true,
}

// admit returns why a request is refused, or nil. r may be nil.
func (cs *conns) admit(r *route, ps []string) error {
	switch {
	case r != nil && r.access != client && !r.sends && r.pattern != "/openapi.json" && r.pattern != "/cluster/events":
		return nil
	case cs.overloaded():
		return errOverloaded
	case r == nil || !r.sends && !r.forWorkers || cs.requests.Load() <= cs.max/16:
		return nil
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byType[ps[0]] >= cs.max/2 {
		return errTypeOverloaded
	}
	return nil
}

// await counts a request that waits for a type or a router, until done is called. One whose body is still arriving does
// not count, or stalled uploads could lock a type out.
func (cs *conns) await(target string) (done func()) {
	if cs.requests.Load() <= cs.max/16 {
		return func() {}
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.byType[target]++
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		if cs.byType[target]--; cs.byType[target] == 0 {
			delete(cs.byType, target)
		}
	}
}

const (
	warnSaturated = "HTTP requests saturate the processors: new connections for messages are limited"
	warnLimited   = "HTTP connections are near their limit: further requests wait or are refused"
)

// warn logs a warning at most once a minute.
func (cs *conns) warn(text string) {
	ok, hidden := cs.warned.Pass(text)
	if ok {
		cs.log.Warn(text, "connections", cs.open.Load(), "limit", cs.max, "repeated", hidden,
			"hint", "send messages in batches, as the clients do, or add nodes; see docs/operations/overload.md")
	}
}

// countRefusal counts an error of admit.
func (s *Server) countRefusal(refusal error, r *route, ps []string) {
	s.conns.warn(warnLimited)
	if errors.Is(refusal, errTypeOverloaded) {
		s.conns.refusedType()
	} else {
		s.conns.refusedAll()
	}
	if r != nil && r.sends && strings.Contains(r.pattern, "{type}") {
		s.node.CountRefusal(sharding.TypeName(ps[0]))
	}
}

// evict closes a connection whose grace period is over, and reports whether there was one.
func (cs *conns) evict() bool {
	var victim *conn
	oldest, candidates := monotonic(), 0
	now := oldest
	cs.mu.Lock()
	for c := range cs.all { // unordered: a random sample
		at := c.evictable.Load()
		if at == 0 || at > now {
			continue
		}
		if at <= oldest {
			victim, oldest = c, at
		}
		if candidates++; candidates == evictionSample {
			break
		}
	}
	cs.mu.Unlock()
	if victim != nil && victim.evictable.CompareAndSwap(oldest, 0) {
		_ = victim.Close() // its goroutine notices
		cs.evicted()
	}
	return victim != nil
}

var processStart = time.Now()

// monotonic returns the nanoseconds since the process started.
func monotonic() int64 { return int64(time.Since(processStart)) }

// cappedListener applies the cap of conns.
type cappedListener struct {
	net.Listener
	conns     *conns
	closed    atomic.Bool
	encrypted bool
	buffer    []byte // see turnAway
}

// Accept implements net.Listener.
func (l *cappedListener) Accept() (net.Conn, error) {
	cs := l.conns
	for cs.open.Load() >= cs.max && !l.closed.Load() {
		if !cs.evict() {
			cs.warn(warnLimited)
			time.Sleep(acceptRetry)
		}
	}
	c := &conn{of: cs}
	for refused := true; refused; {
		var err error
		if c.Conn, err = l.Listener.Accept(); err != nil {
			return nil, err
		}
		refused = l.screen(c)
	}
	cs.mu.Lock()
	cs.all[c] = struct{}{}
	cs.open.Add(1)
	cs.mu.Unlock()
	for cs.crowded() {
		if !cs.evict() {
			break
		}
	}
	return c, nil
}

// Close implements net.Listener.
func (l *cappedListener) Close() error {
	l.closed.Store(true)
	return l.Listener.Close()
}

// conn is a connection that counts against the cap until it is closed.
type conn struct {
	net.Conn
	of        *conns
	evictable atomic.Int64 // from when on, see monotonic; 0: the server is working for it
	waited    atomic.Int64 // see takeWait
	unread    []byte       // what the listener has read already
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.read(b)
	c.received(b[:n]) // it finds no request in the records of TLS
	return n, err
}

func (c *conn) read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// awaitClient marks the connection as evictable once the client has been silent for grace. c may be nil.
func (c *conn) awaitClient(grace time.Duration) {
	if c != nil {
		c.evictable.Store(monotonic() + int64(grace))
	}
}

// protect ends awaitClient. c may be nil.
func (c *conn) protect() {
	if c != nil {
		c.evictable.Store(0)
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	delete(c.of.all, c)
	c.of.open.Store(int64(len(c.of.all)))
	return err
}

// CloseWrite lets net/http deliver an error reply to a client that is still sending.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// cappedConn returns the conn that c is or that carries it, or nil.
func cappedConn(c net.Conn) *conn {
	if secure, ok := c.(*tlsConn); ok {
		c = secure.NetConn()
	}
	capped, _ := c.(*conn)
	return capped
}

// noteState is the server's ConnState.
func (s *Server) noteState(raw net.Conn, state http.ConnState) {
	switch c := cappedConn(raw); state {
	case http.StateNew:
		c.awaitClient(silentFor)
	case http.StateIdle:
		c.awaitClient(idleGrace)
	default:
		c.protect()
	}
}

type connKey struct{}

// withConn is the server's ConnContext.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, cappedConn(c))
}

// connOf returns the connection of a request, or nil if it did not come through Serve.
func connOf(r *http.Request) *conn {
	c, _ := r.Context().Value(connKey{}).(*conn)
	return c
}
