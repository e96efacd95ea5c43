package memnet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
)

// window is how many bytes a connection holds in one direction before Write blocks.
const window = 4 << 20

// segment is one Write, or the end of a direction.
type segment struct {
	data []byte
	end  error     // io.EOF or ECONNRESET; nil for data
	due  time.Time // when it can be read; zero while it is held back
}

// conn is one end of a connection.
type conn struct {
	host *Host
	at   netip.AddrPort
	peer *conn

	inbox    []segment // from the peer, in order; the segments that are held back come last
	buffered int       // bytes in inbox, or sent to this end in vain since it was closed or reset

	writing iolock.Mutex // held during a Write, so that concurrent ones do not interleave

	closed   bool      // by Close
	finished bool      // this end has sent its last segment
	failed   bool      // this end has been reset
	rejected time.Time // when the peer's reset arrives, after a Write that nobody will read; zero: no such Write

	readDeadline, writeDeadline time.Time
	readable, writable          waiter
}

func (c *conn) route() route { return route{c.host.machine, c.peer.host.machine} }

// blocked reports whether what this end sends is held back.
func (c *conn) blocked() bool { return c.host.paused || c.host.n.links[c.route()].Down }

// arrival returns when a segment arrives that is sent now on a link that is up.
func (c *conn) arrival() time.Time {
	delay, lost := c.host.n.transit(c.route())
	for backoff := retransmitDelay; lost; backoff *= 2 {
		delay += backoff
		_, lost = c.host.n.transit(c.route())
	}
	return time.Now().Add(delay)
}

func (c *conn) send(s segment) {
	p := c.peer
	if p.closed || p.failed {
		p.buffered += len(s.data)
		c.reject()
		return
	}
	if !c.blocked() {
		s.due = c.arrival()
	}
	p.inbox, p.buffered = append(p.inbox, s), p.buffered+len(s.data)
	if len(p.inbox) == 1 {
		p.readable.wake()
	}
}

// reject has a peer that is gone answer the bytes that it was sent with a reset, if both directions are up.
func (c *conn) reject() {
	if p := c.peer; (p.closed || p.failed) && p.buffered > 0 && c.rejected.IsZero() && !c.blocked() && !p.blocked() {
		c.rejected = c.arrival()
		c.writable.wake()
	}
}

// holding reports whether a segment of this end is held back.
func (c *conn) holding() bool {
	return len(c.peer.inbox) > 0 && c.peer.inbox[len(c.peer.inbox)-1].due.IsZero()
}

// release sends the segments that were held back, if the link is up.
func (c *conn) release(after time.Duration) {
	if !c.holding() || c.blocked() {
		return
	}
	due := c.arrival().Add(after)
	for i := range c.peer.inbox {
		if s := &c.peer.inbox[i]; s.due.IsZero() {
			s.due = due
		}
	}
	c.peer.readable.wake()
	c.forget()
}

// forget removes an end that the network has nothing more to do for.
func (c *conn) forget() {
	if (c.closed || c.failed) && !c.holding() {
		delete(c.host.n.conns, c)
	}
}

// discard drops what this end has not read.
func (c *conn) discard() {
	c.inbox, c.buffered = nil, 0
	c.readable.wake()
	c.writable.wake()
	c.peer.writable.wake()
	c.forget()
	c.peer.forget()
}

// reset fails this end at once.
func (c *conn) reset() {
	c.failed = true
	c.discard()
}

// abort fails this end, drops what it has not yet delivered, and sends a reset.
func (c *conn) abort() {
	p := c.peer
	if i := slices.IndexFunc(p.inbox, func(s segment) bool { return !reached(s.due) }); i >= 0 {
		for _, s := range p.inbox[i:] {
			p.buffered -= len(s.data)
		}
		p.inbox = p.inbox[:i]
	}
	c.finished = true
	c.send(segment{end: syscall.ECONNRESET})
	c.reset()
}

func (c *conn) Read(b []byte) (int, error) {
	mu := &c.host.n.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		var due time.Time
		if len(c.inbox) > 0 && !c.host.paused {
			due = c.inbox[0].due
		}
		switch {
		case c.closed:
			return 0, opError("read", c.peer.at, net.ErrClosed)
		case reached(c.readDeadline):
			return 0, opError("read", c.peer.at, os.ErrDeadlineExceeded)
		case c.failed:
			return 0, opError("read", c.peer.at, syscall.ECONNRESET)
		case len(b) == 0:
			return 0, nil
		case !reached(due):
			c.readable.wait(mu, due, c.readDeadline)
		case c.inbox[0].end == io.EOF: //nolint:errorlint // never wrapped
			return 0, io.EOF
		case c.inbox[0].end != nil:
			c.reset()
		default:
			return c.take(b), nil
		}
	}
}

// take copies the bytes that have arrived.
func (c *conn) take(b []byte) (n int) {
	for n < len(b) && len(c.inbox) > 0 && c.inbox[0].end == nil && reached(c.inbox[0].due) {
		s := &c.inbox[0]
		copied := copy(b[n:], s.data)
		n += copied
		if s.data = s.data[copied:]; len(s.data) == 0 {
			*s, c.inbox = segment{}, c.inbox[1:]
		}
	}
	c.buffered -= n
	c.peer.writable.wake()
	return n
}

func (c *conn) Write(b []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	mu := &c.host.n.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		switch free := window - c.peer.buffered; {
		case c.closed:
			return n, opError("write", c.peer.at, net.ErrClosed)
		case reached(c.writeDeadline):
			return n, opError("write", c.peer.at, os.ErrDeadlineExceeded)
		case c.failed || c.finished || reached(c.rejected):
			return n, opError("write", c.peer.at, syscall.EPIPE)
		case n == len(b):
			return n, nil
		case free == 0:
			c.writable.wait(mu, c.writeDeadline, c.rejected)
		default:
			part := b[n:min(len(b), n+free)]
			c.send(segment{data: slices.Clone(part)})
			if n += len(part); n == len(b) {
				return n, nil
			}
		}
	}
}

// CloseWrite ends this direction, as that of net.TCPConn does.
func (c *conn) CloseWrite() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.finish()
	return nil
}

func (c *conn) finish() {
	if !c.finished && !c.failed {
		c.finished = true
		c.send(segment{end: io.EOF})
	}
}

func (c *conn) Close() error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	if c.closed {
		return opError("close", c.peer.at, net.ErrClosed)
	}
	if len(c.inbox) > 0 && c.inbox[0].end == nil && reached(c.inbox[0].due) {
		c.send(segment{end: syscall.ECONNRESET}) // as TCP does for unread bytes
	} else {
		c.finish()
	}
	c.closed = true
	c.discard()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.at) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.at) }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // never fails
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.readDeadline = t
	c.readable.wake()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.host.n.mu.Lock()
	defer c.host.n.mu.Unlock()
	c.writeDeadline = t
	c.writable.wake()
	return nil
}
