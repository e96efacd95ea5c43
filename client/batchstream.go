package client

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"runtime"
	"sync"
	"time"
)

// Small batches each pay for an HTTP request. So a busy lane opens a streamed batch, whose body stays open for as long
// as calls can share its timeout. It takes no call until the node has echoed a blank line, because a proxy may not pass
// a body that is still being written. Until then, and for calls that do not fit, the lane sends ordinary batches.

const (
	minStreamLife = 20 * time.Millisecond
	maxStreamLife = 250 * time.Millisecond
	maxStreamLine = 2 << 10
	// A lane whose streams have failed so often in a row opens none for a while.
	streamAttempts = 3
	streamPause    = 10 * time.Second
)

// batchStream is the body of a streamed batch, and its calls.
type batchStream struct {
	deadline  time.Time
	tolerance time.Duration // for calls with a later deadline
	readable  chan struct{} // has a token if Read has something to do
	waiters   waiters

	mu     sync.Mutex
	echoed bool
	closed bool
	unread []byte
	size   int
	calls  []*pending // nil once it has its result
}

// add reports whether the stream takes a call.
func (s *batchStream) add(p *pending) bool {
	if late := p.deadline.Sub(s.deadline); late < 0 || late > s.tolerance || len(p.line) > maxStreamLine {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.echoed || s.closed {
		return false
	}
	p.claim(&s.waiters) // its caller is the one who adds it
	s.calls, s.size = append(s.calls, p), s.size+len(p.line)
	if len(s.calls) == maxBatchLines || s.size >= maxBatchBytes {
		s.seal()
	}
	s.push(p.line)
	return true
}

// seal makes the stream take no more calls. It requires s.mu.
func (s *batchStream) seal() {
	if !s.closed {
		s.closed = true
		s.waiters.leave(false)
	}
}

// push requires s.mu.
func (s *batchStream) push(text []byte) {
	s.unread = append(s.unread, text...)
	select {
	case s.readable <- struct{}{}:
	default:
	}
}

// close ends the body after the lines that it has.
func (s *batchStream) close() (echoed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seal()
	s.push(nil)
	return s.echoed
}

func (s *batchStream) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// Read implements io.Reader, for the HTTP transport.
func (s *batchStream) Read(b []byte) (int, error) {
	for {
		s.mu.Lock()
		n, closed := copy(b, s.unread), s.closed
		s.unread = s.unread[:copy(s.unread, s.unread[n:])]
		s.mu.Unlock()
		switch {
		case n > 0:
			return n, nil
		case closed:
			return 0, io.EOF
		}
		<-s.readable
		runtime.Gosched() // callers that are ready to run join this write
	}
}

// fail closes the stream, and gives a failure to its open calls, or only to those that may be repeated.
func (s *batchStream) fail(f *failure, all bool) {
	s.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.calls {
		if p != nil && (all || p.mayRepeat) {
			p.finish(lineResult{failure: f})
		}
	}
}

// openStream starts a stream for calls like those of a batch, unless the lane has one.
func (l *lane) openStream(b *batch) {
	tolerance := time.Until(b.deadline) / deadlineShare
	if !l.node.takesStreams.Load() || tolerance < minStreamLife || b.size > len(b.calls)*maxStreamLine/2 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.stream.Load(); s != nil && !s.isClosed() || time.Now().Before(l.streamAfter) {
		return
	}
	s := &batchStream{deadline: b.deadline, tolerance: tolerance, readable: make(chan struct{}, 1)}
	s.waiters.join() // until seal
	l.stream.Store(s)
	go l.runStream(s)
}

func (l *lane) runStream(s *batchStream) {
	n := l.node
	ctx, cancel := context.WithCancel(n.client.life)
	defer cancel()
	s.waiters.abort = cancel
	defer time.AfterFunc(min(s.tolerance, maxStreamLife), func() {
		if echoed := s.close(); !echoed {
			cancel()
		}
	}).Stop()
	response, f := n.open(ctx, request{
		method: http.MethodPost, target: "/batches/" + segment(string(l.typ)) + timeoutQuery(s.deadline),
		contentType: linesType, stream: s, direct: l.isDirect, deadline: s.deadline,
		silenced: func() { s.fail(n.noAnswer(errSilent), false) },
	})
	if f == nil {
		if response.StatusCode == http.StatusOK && response.contentType() == linesType {
			f = s.read(response)
		}
		s.close()
		response.close()
	}
	s.fail(f, true) // it has calls only if read has run

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streamFailures++; s.echoed {
		l.streamFailures = 0
	} else if l.streamFailures >= streamAttempts {
		l.streamAfter = time.Now().Add(streamPause)
	}
}

// read delivers results as they arrive, and returns the failure of the calls that are left without one.
func (s *batchStream) read(r *response) *failure {
	s.mu.Lock()
	if !s.closed {
		s.push([]byte{'\n'})
	}
	s.mu.Unlock()
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 8<<10), maxResponse)
	for lines.Scan() {
		index, result, ok := r.node.parseResult(lines.Bytes())
		s.mu.Lock()
		if ok && index >= 0 && index < len(s.calls) && s.calls[index] != nil {
			s.calls[index].finish(result)
			s.calls[index] = nil
		}
		s.echoed = s.echoed || !s.closed && len(bytes.TrimSpace(lines.Bytes())) == 0
		s.mu.Unlock()
	}
	switch err := lines.Err(); {
	case err == nil:
		return r.node.noAnswer(io.ErrUnexpectedEOF)
	case s.echoed:
		return r.broken(err)
	}
	return nil // a proxy may have refused the stream, which says nothing about the node
}
