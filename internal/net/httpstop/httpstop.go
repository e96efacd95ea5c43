// Package httpstop shuts an HTTP server down without dropping a connection that it has accepted.
//
// Once http.Server.Shutdown has begun, net/http closes a connection without a response when its request arrives
// (golang/go#65802). Its client cannot tell whether the request was processed. So a Server first closes the listeners,
// then answers the first request of each accepted connection, and only then calls Shutdown.
package httpstop

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
)

const (
	// requestGrace is how long an accepted connection has for its request. Browsers and pools open some in advance.
	requestGrace = time.Second
	poll         = 10 * time.Millisecond
)

// Server is an http.Server whose Shutdown answers all accepted connections.
type Server struct {
	*http.Server
	open atomic.Int64 // the length of first, so that connections which are kept alive need no lock

	mu        sync.Mutex
	first     map[net.Conn]http.ConnState // the connections that have not had a response yet
	listeners map[net.Listener]struct{}   // those from which Serve still accepts
	closing   bool
}

// New wraps a server that does not serve yet.
func New(h *http.Server) *Server {
	s := &Server{Server: h, first: map[net.Conn]http.ConnState{}, listeners: map[net.Listener]struct{}{}}
	next := h.ConnState
	h.ConnState = func(c net.Conn, state http.ConnState) {
		s.track(c, state)
		if next != nil {
			next(c, state)
		}
	}
	return s
}

func (s *Server) track(c net.Conn, state http.ConnState) {
	if state != http.StateNew && s.open.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isFirst := s.first[c]; state == http.StateNew || state == http.StateActive && isFirst {
		s.first[c] = state
	} else {
		delete(s.first, c)
	}
	s.open.Store(int64(len(s.first)))
}

// Serve accepts connections. It returns nil as soon as Shutdown or Close begins.
func (s *Server) Serve(l net.Listener) error {
	l = &closeOnce{Listener: l}
	s.mu.Lock()
	closing := s.closing
	if !closing {
		s.listeners[l] = struct{}{}
	}
	s.mu.Unlock()
	if closing {
		_ = l.Close() // as http.Server.Serve does
		return nil
	}
	err := s.Server.Serve(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
	if s.closing || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Shutdown stops accepting, and waits for the requests of the accepted connections. It returns the context's error if
// some were still in flight at its end.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	listeners := slices.Collect(maps.Keys(s.listeners))
	s.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close() // it accepts no more in any case
	}
	for deadline := time.Now().Add(requestGrace); ; {
		silent, done := s.pending()
		if done {
			break
		}
		if time.Now().After(deadline) {
			for _, c := range silent {
				_ = c.Close() // net/http notices, and reports its state
			}
		}
		if wait.For(ctx, poll) != nil {
			break
		}
	}
	return s.Server.Shutdown(ctx)
}

// closeOnce is a listener that both Shutdown and net/http may close.
type closeOnce struct {
	net.Listener
	once sync.Once
}

func (l *closeOnce) Close() (err error) {
	l.once.Do(func() { err = l.Listener.Close() })
	return err
}

// pending returns the connections that have sent no request, and reports whether nothing is left to wait for.
func (s *Server) pending() (silent []net.Conn, done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, state := range s.first { // unordered: each is closed on its own
		if state == http.StateNew {
			silent = append(silent, c)
		}
	}
	return silent, len(s.first)+len(s.listeners) == 0
}
