package memnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"
)

// maxDatagrams is how many datagrams a socket holds before it drops new ones.
const maxDatagrams = 1024

type datagram struct {
	data []byte
	from netip.AddrPort
	due  time.Time
}

type packetConn struct {
	host     *Host
	at       netip.AddrPort
	inbox    []datagram // by due time
	closed   bool
	deadline time.Time // of reads; writes never block
	arrived  waiter
}

// ListenPacket opens a UDP socket. Port 0 takes a free port.
func (h *Host) ListenPacket(_ context.Context, address string) (net.PacketConn, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	at, err := bindAddress(h, h.n.sockets, address)
	if err != nil {
		return nil, err
	}
	s := &packetConn{host: h, at: at}
	h.n.sockets[at] = s
	return s, nil
}

func (s *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	at, err := parse(to.String())
	if err != nil {
		return 0, err
	}
	n := s.host.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if s.closed {
		return 0, opError("write", at, net.ErrClosed)
	}
	target := find(n.sockets, at)
	if target == nil || s.host.paused || s.host.killed || len(target.inbox) >= maxDatagrams {
		return len(b), nil
	}
	delay, lost := n.transit(route{s.host.machine, target.host.machine})
	if lost {
		return len(b), nil
	}
	d := datagram{data: slices.Clone(b), from: s.at, due: time.Now().Add(delay)}
	if d.from.Addr().IsUnspecified() {
		d.from = netip.AddrPortFrom(loopback, s.at.Port())
	}
	i := len(target.inbox)
	for i > 0 && target.inbox[i-1].due.After(d.due) {
		i--
	}
	if target.inbox = slices.Insert(target.inbox, i, d); i == 0 {
		target.arrived.wake()
	}
	return len(b), nil
}

func (s *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	mu := &s.host.n.mu
	mu.Lock()
	defer mu.Unlock()
	for {
		var due time.Time
		if len(s.inbox) > 0 && !s.host.paused && !s.host.killed {
			due = s.inbox[0].due
		}
		switch {
		case s.closed:
			return 0, nil, opError("read", s.at, net.ErrClosed)
		case reached(s.deadline):
			return 0, nil, opError("read", s.at, os.ErrDeadlineExceeded)
		case reached(due):
			d := s.inbox[0]
			s.inbox = s.inbox[1:]
			return copy(b, d.data), net.UDPAddrFromAddrPort(d.from), nil
		}
		s.arrived.wait(mu, due, s.deadline)
	}
}

func (s *packetConn) Close() error {
	s.host.n.mu.Lock()
	defer s.host.n.mu.Unlock()
	if s.host.n.sockets[s.at] == s {
		delete(s.host.n.sockets, s.at)
	}
	s.closed = true
	s.arrived.wake()
	return nil
}

func (s *packetConn) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(s.at) }
func (s *packetConn) SetDeadline(t time.Time) error    { return s.SetReadDeadline(t) }
func (s *packetConn) SetWriteDeadline(time.Time) error { return nil }

func (s *packetConn) SetReadDeadline(t time.Time) error {
	s.host.n.mu.Lock()
	defer s.host.n.mu.Unlock()
	s.deadline = t
	s.arrived.wake()
	return nil
}
