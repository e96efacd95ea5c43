package httpapi

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/sharding"
)

// A flood of requests can saturate the processors even if each is refused. Raft and the leases then wait behind one
// goroutine per connection, and callers that time out reconnect, which costs more still. So while the processors are
// saturated, the server keeps the number of connections from growing:
//
//   - The accepting goroutine itself refuses a new connection that sends messages. Other requests, such as probes and
//     operators' commands, pass. With TLS it cannot tell them apart, and only slows down.
//   - A request that is refused as overloaded ends its connection.
//
// Connections whose requests are admitted stay, and keep the node busy.

const (
	// minSaturating connections are needed before this applies, because other processes may cause the delay.
	minSaturating = 256
	sampleEvery   = 20 * time.Millisecond
	// firstBytesWait is how long the accepting goroutine waits for a request, or pauses before a TLS handshake.
	firstBytesWait = 2 * time.Millisecond
)

// saturation samples the scheduling delay while many connections are open.
type saturation struct {
	on       atomic.Bool
	sampling atomic.Bool
	refused  func() // counts a connection

	mu         sync.Mutex
	processors admission.Processors
	yielded    int64 // when the present sample began, see monotonic; 0: none has
}

// check reports whether the processors are saturated. It is called for each new connection.
func (s *saturation) check(open *atomic.Int64) bool {
	if open.Load() < minSaturating {
		return false
	}
	if !s.sampling.Swap(true) {
		go s.sample(open)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := monotonic(); s.yielded != 0 && now-s.yielded > int64(4*sampleEvery) {
		s.observe(now)
	}
	return s.on.Load()
}

func (s *saturation) observe(now int64) {
	s.processors.Observe(sharding.Instant(now), time.Duration(now-s.yielded))
	s.on.Store(s.processors.Saturated())
}

func (s *saturation) sample(open *atomic.Int64) {
	for open.Load() >= minSaturating {
		s.mu.Lock()
		s.yielded = monotonic()
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
		s.observe(monotonic())
		s.yielded = 0
		s.mu.Unlock()
		time.Sleep(sampleEvery)
	}
	s.on.Store(false)
	s.sampling.Store(false)
}

var saturatedReply = sync.OnceValue(func() []byte {
	body := bodyOf(&problem.Error{
		Kind: problem.Unavailable, Overloaded: true,
		Detail: "the processors of this node are saturated, and it takes no more connections for messages",
		Hint:   "it was not executed: retry later, on a connection that is open, or through another node",
	}).text()
	return fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nContent-Length: %d\r\nRetry-After: 1\r\n"+
		"Cache-Control: no-store\r\nConnection: close\r\n\r\n%s\n", http.StatusServiceUnavailable,
		http.StatusText(http.StatusServiceUnavailable), wire.ProblemType, len(body)+1, body)
})

// turnAway refuses and closes a new connection if it sends messages. Otherwise it returns the bytes that it has read.
func (l *cappedListener) turnAway(c net.Conn) (read []byte, refused bool) {
	if l.encrypted {
		time.Sleep(firstBytesWait)
		return nil, false
	}
	if l.buffer == nil {
		l.buffer = make([]byte, stallBytes) // closing with unread bytes could discard the reply
	}
	_ = c.SetDeadline(time.Now().Add(firstBytesWait)) // if it fails, so does the read
	n, _ := c.Read(l.buffer)                          // the server meets an error again
	read = l.buffer[:n]
	if !sendsMessages(read) {
		_ = c.SetDeadline(time.Time{})
		return slices.Clone(read), false
	}
	_ = c.SetDeadline(time.Now().Add(firstBytesWait))
	_, _ = c.Write(saturatedReply()) // the client may be gone
	_ = c.Close()
	l.conns.saturation.refused()
	return nil, true
}

// sendsMessages reports whether a request's first bytes name a route with route.sends.
func sendsMessages(request []byte) bool {
	return bytes.HasPrefix(request, []byte("POST /entities/")) || bytes.HasPrefix(request, []byte("POST /batches/")) ||
		bytes.HasPrefix(request, []byte("POST /routers/"))
}
