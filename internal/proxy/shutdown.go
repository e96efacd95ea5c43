package proxy

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/httpstop"
)

// keepAliveGrace is the least time from BeginShutdown until idle connections are closed, so that a response can end
// those that are in use.
const keepAliveGrace = time.Second

// BeginShutdown precedes the node's drain. From waitsEnd on, moves no longer wait for their shards to be idle.
func (s *Server) BeginShutdown(waitsEnd time.Time) {
	s.shutdownBegan = time.Now()
	for _, p := range s.proxies {
		p.waitsEnd.Store(&waitsEnd)
	}
}

// endKeepAlive makes a response the last on its connection once the shutdown has begun. Otherwise Shutdown could close
// that connection while the client's next request is on its way.
func (p *Proxy) endKeepAlive(w http.ResponseWriter) {
	if p.waitsEnd.Load() != nil {
		w.Header().Set("Connection", "close")
	}
}

// Shutdown follows the node's drain. It closes the clients' listeners, and waits for the requests that are open.
// Streams are closed at once, unless proxy.wait_for includes them.
func (s *Server) Shutdown(ctx context.Context) error {
	var all errgroup.Group
	for p, clients := range s.servers {
		if p != nil {
			all.Go(func() error { return p.shutdown(ctx, clients, s.shutdownBegan) })
		}
	}
	if err := all.Wait(); err != nil {
		return err
	}
	// net/http writes the end of a response after its handler has returned, and Close would cut that off.
	awaitZero(ctx, &s.activePeers, time.Now().Add(lingerTimeout))
	return nil
}

// awaitZero waits until a count is zero, the deadline has passed, or the context ends.
func awaitZero(ctx context.Context, count *atomic.Int64, deadline time.Time) {
	for count.Load() > 0 && time.Now().Before(deadline) {
		if wait.For(ctx, finishPoll) != nil {
			return
		}
	}
}

// countActivePeers maintains activePeers.
func (s *Server) countActivePeers(conn net.Conn, state http.ConnState) {
	c, active := conn.(*clientConn), state == http.StateActive
	switch {
	case active && !c.counted:
		s.activePeers.Add(1)
	case !active && c.counted:
		s.activePeers.Add(-1)
	}
	c.counted = active
}

func (p *Proxy) shutdown(ctx context.Context, clients *httpstop.Server, began time.Time) error {
	var forStreams time.Duration
	if cfg := &p.cfg.Type.Proxy; cfg.WaitFor != config.WaitForRequests {
		forStreams = cfg.MoveWait - time.Since(began)
	}
	if deadline, ok := ctx.Deadline(); ok { // close frames need some of the time
		forStreams = min(forStreams, time.Until(deadline)-lingerTimeout)
	}
	closeStreams := time.AfterFunc(forStreams, func() { p.stopping.Store(true) })
	defer closeStreams.Reset(0)
	awaitZero(ctx, &p.listener.open, began.Add(keepAliveGrace))
	if err := clients.Shutdown(ctx); err != nil {
		return err
	}
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for _, x := range p.exchanges() { // WebSockets, and the requests of other nodes
		select {
		case <-x.ctx.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	awaitZero(ctx, &p.sockets, time.Now().Add(lingerTimeout))
	return nil
}
