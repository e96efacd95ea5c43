package dev

import (
	"context"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/service/launch"
)

// front is the address at which the nodes call the service. Each build runs as a new process on another port. New calls
// go to it once it listens, and the previous process is stopped when its calls have ended, so that none fails.
type front struct {
	server  *http.Server
	address string

	mu      sync.Mutex
	current *backend // nil before the first build
	retired sync.WaitGroup
}

// backend is one process of the service.
type backend struct {
	process *launch.Process
	proxy   *httputil.ReverseProxy
	calls   sync.WaitGroup
}

func newFront(ctx context.Context) (*front, error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", loopback(0))
	if err != nil {
		return nil, err
	}
	f := &front{address: listener.Addr().String()}
	f.server = &http.Server{Handler: f, ReadHeaderTimeout: time.Minute}
	go func() { _ = f.server.Serve(listener) }() // ends with stop
	return f, nil
}

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	b := f.current
	if b != nil {
		b.calls.Add(1)
		defer b.calls.Done()
	}
	f.mu.Unlock()
	if b == nil {
		http.Error(w, "the service has not started", http.StatusServiceUnavailable)
		return
	}
	b.proxy.ServeHTTP(w, r)
}

// use sends new calls to a process.
func (f *front) use(p *launch.Process) {
	u, _ := url.Parse(p.URL) // launch has matched it
	f.replace(&backend{process: p, proxy: &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: u.Scheme, Host: u.Host}) },
		Transport: &http.Transport{DisableKeepAlives: true},    // the service may close an idle connection at any time
		ErrorLog:  log.New(writerFunc(func([]byte) {}), "", 0), // the node reports a failed call
	}})
}

func (f *front) replace(next *backend) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.current
	f.current = next
	if old != nil {
		f.retired.Go(func() {
			old.calls.Wait() // the nodes' timeouts bound them
			old.process.Stop()
		})
	}
}

func (f *front) isCurrent(p *launch.Process) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current != nil && f.current.process == p
}

// serves reports whether the current process still runs.
func (f *front) serves() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current != nil && !f.current.process.Ended()
}

// stop cancels all calls, and returns once all processes have ended.
func (f *front) stop() {
	_ = f.server.Close() // nothing can be done about an error
	f.replace(nil)
	f.retired.Wait()
}
