package client

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// checkInterval is how often a request without an answer has its node checked.
	checkInterval = 200 * time.Millisecond
	// silenceTimeout outlasts a pause of one second, and ends before the cluster has replaced a silent node.
	silenceTimeout = 1100 * time.Millisecond
)

var errSilent = errors.New("the node does not respond")

// silence tells a node that has stopped from one with a slow entity: only the latter answers /healthz.
type silence struct {
	checking atomic.Bool

	mu        sync.Mutex
	heard     time.Time // the latest response, or refused probe
	silent    bool      // a probe has timed out since then
	listeners map[*listener]struct{}
}

// listener is a request that waits for a node.
type listener struct {
	timer  *time.Timer // nil once the request causes no more checks
	notify func()
}

func (s *silence) hear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard, s.silent = time.Now(), false
}

// listen has the node checked until unlisten, and calls notify whenever it is found silent.
func (n *node) listen(notify func()) *listener {
	s, l := &n.silence, &listener{notify: notify}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners == nil {
		s.listeners = map[*listener]struct{}{}
	}
	s.listeners[l] = struct{}{}
	l.timer = time.AfterFunc(checkInterval, func() {
		s.mu.Lock()
		due := l.timer != nil && time.Since(s.heard) >= checkInterval/2
		if l.timer != nil {
			l.timer.Reset(checkInterval)
		}
		s.mu.Unlock()
		if due {
			n.check()
		}
	})
	return l
}

// stopChecks leaves l to the checks that other requests cause.
func (s *silence) stopChecks(l *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
}

func (s *silence) unlisten(l *listener) {
	s.stopChecks(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.listeners, l)
}

// check probes the node, unless that is under way or its requests could go nowhere else. A refused probe is no
// silence, because a node that shuts down still completes its requests.
func (n *node) check() {
	s := &n.silence
	if !n.hasAlternative() || s.checking.Swap(true) {
		return
	}
	defer s.checking.Store(false)
	began := time.Now()
	if n.ping(silenceTimeout) == nil || time.Since(began) < silenceTimeout {
		s.hear()
		return
	}
	if !n.hasAlternative() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heard.After(began) { // it is only busy
		return
	}
	s.silent = true
	n.down.Store(true)
	for l := range s.listeners {
		l.notify()
	}
}

// isAbandoned reports whether requests that were queued for the node should go elsewhere.
func (n *node) isAbandoned() bool {
	if !n.down.Load() {
		return false
	}
	n.silence.mu.Lock()
	silent := n.silence.silent
	n.silence.mu.Unlock()
	return silent && n.hasAlternative()
}

func (n *node) hasAlternative() bool {
	n.table.mu.RLock()
	defer n.table.mu.RUnlock()
	return slices.ContainsFunc(n.table.nodes, func(other *node) bool { return other != n && other.isUp() })
}

func (n *node) ping(timeout time.Duration) *failure {
	r := request{method: http.MethodGet, target: "/healthz", deadline: time.Now().Add(timeout), isProbe: true}
	response, f := n.open(n.client.life, r)
	if f == nil {
		_, f = response.readAll()
	}
	return f
}
