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
	yieldEvery    = 128 // connections
	sampleEvery   = 20 * time.Millisecond
	// firstBytesWait is how long the accepting goroutine waits for a request, or pauses before a TLS handshake.
	firstBytesWait = 2 * time.Millisecond
)

// saturation samples the scheduling delay while many connections are open.
type saturation struct {
	refused func() // counts a connection

	mu         sync.Mutex
	processors admission.Processors
	sampling   bool
	accepted   int
	yielded    sharding.Instant // when the present sample began; 0: none has
}

func instant() sharding.Instant { return sharding.Instant(monotonic()) }

// admit reports whether the server takes a new connection, whatever it is for.
func (s *saturation) admit(open *atomic.Int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.sampling {
		if s.sampling = open.Load() >= minSaturating; s.sampling {
			go s.sample(open)
		}
		return true
	}
	now := instant()
	if s.yielded != 0 && now.Sub(s.yielded) > 4*sampleEvery {
		s.processors.Observe(now, now.Sub(s.yielded))
	}
	return s.processors.Admit(now)
}

// pace slows the accepting goroutine down before the processors count as saturated. Otherwise it could start thousands
// of goroutines between two samples. The connections wait in the kernel's backlog meanwhile.
func (s *saturation) pace() {
	s.mu.Lock()
	s.accepted++
	yield := s.sampling && s.accepted%yieldEvery == 0
	pause := s.sampling && s.processors.High() && !s.processors.Saturated(instant())
	s.mu.Unlock()
	if pause {
		time.Sleep(firstBytesWait)
	} else if yield {
		runtime.Gosched()
	}
}

// delayed reports whether the server should have fewer connections.
func (s *saturation) delayed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sampling && s.processors.High() && s.processors.Saturated(instant())
}

func (s *saturation) sample(open *atomic.Int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for open.Load() >= minSaturating || s.processors.Saturated(instant()) && open.Load() > 0 {
		s.yielded = instant()
		s.mu.Unlock()
		runtime.Gosched()
		s.mu.Lock()
		now := instant()
		s.processors.Observe(now, now.Sub(s.yielded))
		s.yielded = 0
		s.mu.Unlock()
		time.Sleep(sampleEvery)
		s.mu.Lock()
	}
	s.sampling, s.processors = false, admission.Processors{}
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
