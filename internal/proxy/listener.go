package proxy

import (
	"context"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/net/httpstop"
)

const (
	maxHeaderBytes = 32 << 10
	headerTimeout  = 10 * time.Second
	// lingerTimeout is how long a closing connection has to deliver its last bytes.
	lingerTimeout = 2 * time.Second
	// maxExcess is how many connections beyond the limit may wait for their 503. Further ones are closed at once.
	maxExcess = 256
)

// quiet discards what net/http logs about broken connections, since any client can cause it.
var quiet = log.New(io.Discard, "", 0)

// Server serves the proxies of a node to clients and to other nodes.
type Server struct {
	proxies map[string]*Proxy           // by type
	servers map[*Proxy]*httpstop.Server // that of other nodes has the key nil
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	shutdownBegan time.Time
	activePeers   atomic.Int64 // connections of other nodes whose response is not completely written
}

// Serve starts to answer. It calls fail if a listener breaks.
func Serve(proxies map[string]*Proxy, cluster Cluster, fail func(error)) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{proxies: proxies, servers: map[*Proxy]*httpstop.Server{}, cancel: cancel}
	serve := func(p *Proxy, l net.Listener, h *http.Server) {
		h.ErrorLog, h.BaseContext = quiet, func(net.Listener) context.Context { return ctx }
		server := httpstop.New(h)
		s.servers[p] = server
		s.tasks.Go(func() {
			if err := server.Serve(l); err != nil {
				fail(fmt.Errorf("proxy: %w", err))
			}
		})
	}
	for _, p := range proxies {
		p.cluster = cluster
		p.cfg.Logger.Info("proxy started", "type", p.name, "listen", p.listener.Addr().String())
		serve(p, p.listener, &http.Server{
			Handler: http.HandlerFunc(p.serveClient), ConnContext: watchClient,
			MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout,
		})
		s.tasks.Go(func() { p.supervise(ctx) })
		if p.cfg.Hosts {
			s.tasks.Go(func() { p.checkHealth(ctx) })
			s.tasks.Go(func() { p.watchStart(ctx) })
		}
	}
	// The transport and the entry nodes limit these connections.
	peers := &listener{Listener: cluster.Peers.Proxy(), limit: math.MaxInt64, idleTimeout: math.MaxInt64}
	serve(nil, peers, &http.Server{
		Handler: http.HandlerFunc(s.servePeer), ConnContext: watchClient, IdleTimeout: 2 * peerIdleTimeout,
		ReadHeaderTimeout: 2 * peerIdleTimeout, // a new connection may go straight to the entry node's pool
		ConnState:         s.countActivePeers,
	})
	return s
}

// Close closes all connections.
func (s *Server) Close() error {
	s.cancel()
	for _, h := range s.servers {
		h.Close()
	}
	s.tasks.Wait()
	return nil
}

// listener limits the number of clients' connections, and their idle time.
type listener struct {
	net.Listener
	limit        int64
	idleTimeout  time.Duration
	open, excess atomic.Int64 // connections within the limit, and beyond it
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &clientConn{Conn: raw, listener: l, opened: time.Now(), excess: l.open.Load() >= l.limit}
		if !c.excess || l.excess.Load() < maxExcess {
			c.counter().Add(1)
			return c, nil
		}
		raw.Close()
	}
}

// clientConn is a connection that has been counted.
type clientConn struct {
	net.Conn
	listener *listener
	excess   bool
	opened   time.Time
	active   atomic.Int64 // the time.Duration from opened to the last byte
	sending  atomic.Bool  // the client has its response, but may still be sending the request
	counted  bool         // in Server.activePeers; net/http reports the states of a connection one at a time

	ctx            context.Context // ends when it is closed
	cancel         context.CancelFunc
	cancelRequests context.CancelCauseFunc

	mu       sync.Mutex
	idle     *time.Timer // nil once it is closed
	timedOut bool
}

type clientKey struct{}

func clientOf(r *http.Request) *clientConn { return r.Context().Value(clientKey{}).(*clientConn) }

// watchClient starts a connection's idle timer. It returns a context that ends when that fires, or at Close.
func watchClient(ctx context.Context, conn net.Conn) context.Context {
	c := conn.(*clientConn)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ctx, c.cancel = context.WithCancel(context.WithValue(ctx, clientKey{}, c))
	ctx, c.cancelRequests = context.WithCancelCause(c.ctx)
	c.idle = time.AfterFunc(c.listener.idleTimeout, c.closeIfIdle)
	context.AfterFunc(c.ctx, func() { c.Close() }) // http.Server.Close skips upgraded connections
	return ctx
}

func (c *clientConn) counter() *atomic.Int64 {
	if c.excess {
		return &c.listener.excess
	}
	return &c.listener.open
}

// closeIfIdle interrupts the request and the reader, which then close the connection. A request that has no response
// yet gets lingerTimeout to send one.
func (c *clientConn) closeIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := time.Duration(c.active.Load()) + c.listener.idleTimeout - time.Since(c.opened)
	switch {
	case c.idle == nil || c.timedOut:
		c.cancel()
	case left > 0:
		c.idle.Reset(left)
	default:
		c.timedOut = true
		c.cancelRequests(errTimeout)
		_ = c.SetReadDeadline(time.Now()) // it fails if it is closed
		c.idle.Reset(lingerTimeout)
	}
}

func (c *clientConn) Read(b []byte) (int, error)  { return c.transferred(c.Conn.Read(b)) }
func (c *clientConn) Write(b []byte) (int, error) { return c.transferred(c.Conn.Write(b)) }

func (c *clientConn) transferred(n int, err error) (int, error) {
	if n > 0 {
		c.touch()
	}
	return n, err
}

// touch restarts the idle timeout.
func (c *clientConn) touch() { c.active.Store(int64(time.Since(c.opened))) }

func (c *clientConn) CloseWrite() error { return closeWrite(c.Conn) }

// setLinger sets whether closing the connection resets it (0), or ends it in order (-1).
func (c *clientConn) setLinger(seconds int) {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(seconds) // it fails if it is closed
	}
}

// Close first discards the rest of an upload, since a reset could destroy the response. A second call ends that.
func (c *clientConn) Close() error {
	if c.sending.Swap(false) {
		_, _ = c.CloseWrite(), c.SetReadDeadline(time.Now().Add(lingerTimeout)) // they fail if it is closed
		_, _ = io.Copy(io.Discard, c.Conn)
	}
	c.mu.Lock()
	if c.idle != nil {
		c.idle.Stop()
		c.idle = nil
		c.counter().Add(-1)
		c.cancel()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
