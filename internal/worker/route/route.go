// Package route is drover worker route: a reverse proxy that passes each request to the worker that serves its key. It
// has no state of its own, and uses only the HTTP API of nodes.
//
// One goroutine follows the map (follow.go), and applies its changes to a table (table.go). A request looks its key up
// there, and waits for a change of its own shard while that has no server (request.go). Another goroutine closes the
// connections that are idle, or that lead to a worker which has left the cluster (conns.go).
//
// A request reaches a second server only if the first has certainly not run it: that has answered 421, or no byte of
// the request was written.
package route

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/base/keyrule"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/httpstop"
	"github.com/droverhq/drover/sharding"
)

const (
	maxHeaderBytes = 32 << 10
	headerTimeout  = 10 * time.Second
	dialTimeout    = time.Second
	// keepAlive is how long a connection to a server stays in the pool. It is less than servers commonly allow, since a
	// request that meets a closing connection cannot be repeated.
	keepAlive = time.Second
	// keepAliveGrace is the least time from the start of a shutdown until idle clients are disconnected, so that a
	// response can end the connections that are in use.
	keepAliveGrace = time.Second
	// drainTimeout is how long a shutdown waits for open requests.
	drainTimeout = 20 * time.Second
)

// quiet discards what net/http logs about broken connections, since any client can cause it.
var quiet = log.New(io.Discard, "", 0)

// Config describes a router. All fields are required.
type Config struct {
	Type  sharding.TypeName
	Key   keyrule.Rule
	Nodes *endpoint.Nodes

	WaitTimeout   time.Duration // for a request's shard to have a server
	IdleTimeout   time.Duration // for a byte from or to a server
	ShutdownDelay time.Duration // for a load balancer to notice that /readyz fails

	Logger *slog.Logger
}

// Router routes the requests for one worker type.
type Router struct {
	cfg       Config
	table     table
	conns     conns
	connect   func(ctx context.Context, network, address string) (net.Conn, error)
	transport *http.Transport
	bodies    *semaphore.Weighted // bytes of buffered bodies

	stopping  atomic.Bool
	checked   atomic.Pointer[time.Time] // when /readyz last succeeded
	answered  atomic.Uint64             // responses of servers
	repeated  atomic.Uint64
	failures  [len(failures)]atomic.Uint64
	following atomic.Bool // the latest request for the map has succeeded
}

// New returns a router that does not run yet.
func New(cfg Config) *Router {
	r := &Router{cfg: cfg, bodies: semaphore.NewWeighted(maxBodies)}
	r.connect = (&net.Dialer{Timeout: dialTimeout}).DialContext
	r.table.waits, r.conns.open = map[topic]*signal{}, map[*conn]struct{}{}
	r.transport = &http.Transport{
		Proxy: preventReplay, DialContext: r.dial, DisableCompression: true,
		MaxIdleConnsPerHost: 1024, IdleConnTimeout: keepAlive, MaxResponseHeaderBytes: 1 << 20,
	}
	return r
}

// Run serves clients, and /readyz and /metrics on status unless that is nil. It shuts down in order when leave ends,
// and at once when abort does. It ends early if a listener breaks, or if a node rejects it before it has had a map.
func (r *Router) Run(leave, abort context.Context, clients, status net.Listener) error {
	ctx, fail := context.WithCancelCause(context.Background())
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer r.conns.closeAll() // http.Server.Close skips WebSockets
	defer fail(nil)
	serve := func(l net.Listener, h http.Handler) *httpstop.Server {
		s := httpstop.New(&http.Server{
			Handler: h, ErrorLog: quiet, MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout,
			ConnContext: withClient,
		})
		tasks.Go(func() {
			if err := s.Serve(listener{l, r}); err != nil {
				fail(fmt.Errorf("listening on %s: %w", l.Addr(), err))
			}
		})
		return s
	}
	server := serve(clients, r)
	defer server.Close()
	if status != nil {
		defer serve(status, r.statusHandler()).Close()
	}
	tasks.Go(func() { fail(r.follow(ctx)) })
	tasks.Go(func() {
		for wait.For(ctx, sweepInterval) == nil {
			r.conns.sweep(r.table.isGone)
		}
	})
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-leave.Done():
		return r.shutdown(abort, server)
	}
}

// shutdown fails /readyz, goes on routing until a load balancer has noticed, and then waits for the open requests.
func (r *Router) shutdown(abort context.Context, server *httpstop.Server) error {
	r.stopping.Store(true)
	delay := keepAliveGrace
	if at := r.checked.Load(); at != nil && time.Since(*at) < checkWindow {
		delay = max(delay, r.cfg.ShutdownDelay)
	}
	r.cfg.Logger.Info("stopping: requests are still accepted for a while", "delay", delay)
	_ = wait.For(abort, delay) // then Shutdown returns at once too
	ctx, cancel := context.WithTimeout(abort, drainTimeout)
	defer cancel()
	err := server.Shutdown(ctx)
	if err != nil && ctx.Err() != nil { // a stream need never end
		r.cfg.Logger.Warn("closing the requests that are still open")
		return nil
	}
	return err
}
