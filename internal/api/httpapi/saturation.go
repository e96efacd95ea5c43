package httpapi

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// A flood of requests can saturate the processors even if each is refused. The gate protects the node's other work, but
// its queue then grows until callers time out. So while that queue stands, the server reduces its connections:
//
//   - The accepting goroutine itself refuses a new connection that sends messages. Other requests, such as probes and
//     operators' commands, pass. With TLS it cannot tell them apart, and only slows down.
//   - A request that is refused as overloaded ends its connection.
//
// Connections whose requests are admitted stay, and keep the node busy.

const (
	// burstWait is how long requests may wait at the gate before that counts as a delay. A burst passes in this time.
	burstWait = 250 * time.Millisecond
	// calmSample is how long the gate must have had no round for that to count as a low sample.
	calmSample = 20 * time.Millisecond
	// firstBytesWait is how long the accepting goroutine waits for a request, or pauses before a TLS handshake.
	firstBytesWait = 2 * time.Millisecond
	// refusalTimeout bounds the write of a refusal. That fits a new socket's buffer, so it waits only for a processor.
	refusalTimeout = time.Second
)

// saturation decides from the waits at the gate whether the server takes more connections.
type saturation struct {
	refused func() // counts a connection

	mu         sync.Mutex
	processors admission.Processors
	sampled    sharding.Instant
}

func instant() sharding.Instant { return sharding.Instant(monotonic()) }

// observe implements gate.observe.
func (s *saturation) observe(wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sampled = instant()
	s.processors.Observe(s.sampled, max(wait-burstWait, 0))
}

// admit reports whether the server takes a new connection, whatever it is for.
func (s *saturation) admit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := instant()
	if !s.processors.High() && now.Sub(s.sampled) >= calmSample {
		s.sampled = now
		s.processors.Observe(now, 0)
	}
	return s.processors.Admit(now)
}

// delayed reports whether the server should have fewer connections.
func (s *saturation) delayed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.processors.High() && s.processors.Saturated(instant())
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

// turnAway refuses and closes a new connection if its first bytes are unwanted. Otherwise it returns them.
func (l *cappedListener) turnAway(c net.Conn, unwanted func(request []byte) bool) (read []byte, refused bool) {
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
	if !unwanted(read) {
		_ = c.SetDeadline(time.Time{})
		return slices.Clone(read), false
	}
	_ = c.SetDeadline(time.Now().Add(refusalTimeout))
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
