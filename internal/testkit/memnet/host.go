package memnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// synInterval is how often a connection attempt is repeated while it gets no answer.
const synInterval = time.Second

// Host is the network of one process. It implements reach.Network.
type Host struct {
	n       *Network
	machine string
	paused  bool
	killed  bool
}

// Host starts a process on a machine.
func (n *Network) Host(machine string) *Host { return &Host{n: n, machine: machine} }

// Pause stops the process from sending and receiving, as SIGSTOP does, or resumes it. Its machine still accepts
// connections.
func (h *Host) Pause(paused bool) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	h.paused = paused
	h.n.release(0)
	h.wakeAll()
}

// Kill ends the process: its ports refuse connections, what it has not yet delivered is lost, and its peers get a
// reset. To imitate a power loss, take the machine's links down first.
//
// The goroutines of the process may still run. Nothing reaches them or leaves them any more.
func (h *Host) Kill() {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	h.killed, h.paused = true, false
	for _, l := range n.listeners {
		if l.host == h {
			l.unbind()
		}
	}
	for at, s := range n.sockets {
		if s.host == h {
			delete(n.sockets, at)
		}
	}
	for c := range n.conns {
		if c.host == h {
			c.abort()
		}
	}
}

func (h *Host) wakeAll() {
	for _, l := range h.n.listeners {
		l.arrived.wake()
	}
	for _, s := range h.n.sockets {
		s.arrived.wake()
	}
	for c := range h.n.conns {
		c.readable.wake()
	}
}

// bindAddress returns where a new socket is bound.
func bindAddress[S any](h *Host, bound map[netip.AddrPort]S, address string) (netip.AddrPort, error) {
	at, err := parse(address)
	switch {
	case err != nil:
		return at, err
	case h.killed:
		return at, opError("listen", at, net.ErrClosed)
	case at.Port() == 0:
		return h.n.freePort(at.Addr()), nil
	case taken(bound, at):
		return at, opError("listen", at, syscall.EADDRINUSE)
	}
	return at, nil
}

// Listen listens for connections. Port 0 takes a free port.
func (h *Host) Listen(_ context.Context, address string) (net.Listener, error) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	at, err := bindAddress(h, h.n.listeners, address)
	if err != nil {
		return nil, err
	}
	l := &listener{host: h, at: at}
	h.n.listeners[at] = l
	h.n.machines[at.Port()] = h.machine
	return l, nil
}

// Dial connects to a listener. It takes a round trip, and waits while either direction is down.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	at, err := parse(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if at.Addr().IsUnspecified() {
		at = netip.AddrPortFrom(loopback, at.Port())
	}
	for {
		wait, answered := h.roundTrip(at)
		if !answered {
			wait = synInterval
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return nil, opError("dial", at, timeoutError{})
			}
			return nil, opError("dial", at, ctx.Err())
		}
		if answered {
			return h.connect(at)
		}
	}
}

// timeoutError is the error of a Dial whose deadline has passed, as in package net.
type timeoutError struct{}

func (timeoutError) Error() string   { return os.ErrDeadlineExceeded.Error() }
func (timeoutError) Timeout() bool   { return true }
func (timeoutError) Is(e error) bool { return e == context.DeadlineExceeded }

func (h *Host) roundTrip(at netip.AddrPort) (delay time.Duration, answered bool) {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	machine := h.n.machines[at.Port()]
	there, lostThere := h.n.transit(route{h.machine, machine})
	back, lostBack := h.n.transit(route{machine, h.machine})
	return there + back, h.killed || !h.paused && !lostThere && !lostBack
}

func (h *Host) connect(at netip.AddrPort) (net.Conn, error) {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	l := find(n.listeners, at)
	if h.killed {
		return nil, opError("dial", at, net.ErrClosed)
	} else if l == nil {
		return nil, opError("dial", at, syscall.ECONNREFUSED)
	}
	dialed, accepted := &conn{host: h, at: n.freePort(loopback)}, &conn{host: l.host, at: at}
	dialed.peer, accepted.peer = accepted, dialed
	n.conns[dialed], n.conns[accepted] = struct{}{}, struct{}{}
	l.backlog = append(l.backlog, accepted)
	l.arrived.wake()
	return dialed, nil
}

type listener struct {
	host    *Host
	at      netip.AddrPort
	backlog []*conn
	closed  bool
	arrived waiter
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	mu := &l.host.n.mu
	mu.Lock()
	defer mu.Unlock()
	for !l.closed && (len(l.backlog) == 0 || l.host.paused) {
		l.arrived.wait(mu, time.Time{}, time.Time{})
	}
	if l.closed {
		return nil, opError("accept", l.at, net.ErrClosed)
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.n.mu.Lock()
	defer l.host.n.mu.Unlock()
	if l.closed {
		return opError("close", l.at, net.ErrClosed)
	}
	l.closed = true
	l.unbind()
	l.arrived.wake()
	return nil
}

// unbind frees the port, and resets the connections that were not accepted.
func (l *listener) unbind() {
	if l.host.n.listeners[l.at] == l {
		delete(l.host.n.listeners, l.at)
	}
	for _, c := range l.backlog {
		c.abort()
	}
	l.backlog = nil
}
