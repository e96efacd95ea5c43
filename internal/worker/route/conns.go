package route

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	sweepInterval = 250 * time.Millisecond
	// goneGrace is how long a worker that has left the cluster has to finish its responses.
	goneGrace = 2 * time.Second
	// responseGrace is the time to read a response that has already arrived.
	responseGrace = 100 * time.Millisecond
)

// conn is a connection to a client or a server. It counts bytes, which costs less than a deadline for each of them.
type conn struct {
	net.Conn
	set           *conns
	server        string // its address, or "" for a client
	idleTimeout   time.Duration
	read, written atomic.Int64
	timedOut      atomic.Bool
	upload        atomic.Pointer[io.PipeReader] // the streamed body of its latest request, which Close interrupts

	// Only sweep uses these.
	transferred int64
	idle, gone  time.Duration
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

// Write delays an error from a server, because Transport would drop a 421 that it has sent before it closed.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	if err != nil && c.server != "" && !errors.Is(err, net.ErrClosed) {
		time.Sleep(responseGrace)
	}
	return n, err
}

// CloseWrite lets net/http deliver a response before it closes a connection with an unread request.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *conn) Close() error {
	c.set.mu.Lock()
	delete(c.set.open, c)
	c.set.mu.Unlock()
	if upload := c.upload.Load(); upload != nil {
		upload.Close()
	}
	return c.Conn.Close()
}

// conns has all open connections.
type conns struct {
	mu   sync.Mutex
	open map[*conn]struct{}
}

func (s *conns) add(raw net.Conn, server string, idleTimeout time.Duration) *conn {
	c := &conn{Conn: raw, set: s, server: server, idleTimeout: idleTimeout}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open[c] = struct{}{}
	return c
}

// sweep runs every sweepInterval. Closing a connection ends its request, response or WebSocket.
func (s *conns) sweep(isGone func(server string) bool) {
	s.closeIf(func(c *conn) bool {
		c.idle, c.gone = c.idle+sweepInterval, c.gone+sweepInterval
		if n := c.read.Load() + c.written.Load(); n != c.transferred {
			c.transferred, c.idle = n, 0
		}
		if c.server == "" || !isGone(c.server) {
			c.gone = 0
		}
		c.timedOut.Store(c.idle >= c.idleTimeout)
		return c.idle >= c.idleTimeout || c.gone > goneGrace
	})
}

func (s *conns) closeAll() { s.closeIf(func(*conn) bool { return true }) }

func (s *conns) closeIf(ended func(*conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if ended(c) {
			delete(s.open, c)
			c.Conn.Close()
		}
	}
}

func (r *Router) dial(ctx context.Context, network, address string) (net.Conn, error) {
	raw, err := r.connect(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return r.conns.add(raw, address, r.cfg.IdleTimeout), nil
}

type clientKey struct{}

// withClient gives each request its connection.
func withClient(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

type listener struct {
	net.Listener
	router *Router
}

// Accept lets a client be idle for longer than its request can take to time out, so that it gets the answer.
func (l listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.router.conns.add(raw, "", l.router.cfg.WaitTimeout+l.router.cfg.IdleTimeout+2*dialTimeout), nil
}
