// Package memnet is a TCP and UDP network in memory, with faults. It blocks only on channels and timers, so it lets the
// clock of a testing/synctest bubble advance.
//
// A Host is one process on a named machine. All machines share one space of addresses, as processes on loopback do,
// and faults apply to the directed link between two machines.
//
// A connection behaves as TCP does for its user: bytes arrive in order, a lost packet is a delay, and a link that is
// down holds the bytes until it is up again. A datagram on such a link is lost.
package memnet

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

const (
	// baseDelay is the latency of a healthy link. It is not zero, so that a loop of requests lets the clock advance.
	baseDelay = 100 * time.Microsecond
	// retransmitDelay is what a lost packet costs a connection: the minimum retransmission timeout of Linux.
	retransmitDelay = 200 * time.Millisecond
	// firstFreePort begins the ephemeral ports, as on Linux. Tests choose their fixed ports below it.
	firstFreePort = 32768
)

// Link is the condition of one direction between two machines. The zero value is healthy.
type Link struct {
	Down   bool
	Delay  time.Duration
	Jitter time.Duration // the maximum of a random delay on top of Delay
	Loss   float64       // the probability that a packet is lost; less than 1
}

type route struct{ from, to string }

// Network connects hosts. Its methods, and those of its hosts and sockets, may be called from any goroutine.
type Network struct {
	mu        sync.Mutex // guards the network, and all its hosts and sockets
	rand      *rand.Rand
	lastPort  uint16
	links     map[route]Link
	listeners map[netip.AddrPort]*listener
	machines  map[uint16]string // by port: where it was last listened on, and so is refused after a crash
	sockets   map[netip.AddrPort]*packetConn
	conns     map[*conn]struct{} // the ends that are open, or still have something to deliver
}

// New returns a healthy network. The seed chooses jitter and loss.
func New(seed uint64) *Network {
	return &Network{
		rand:      rand.New(rand.NewPCG(seed, 0)),
		lastPort:  firstFreePort,
		links:     map[route]Link{},
		listeners: map[netip.AddrPort]*listener{},
		machines:  map[uint16]string{},
		sockets:   map[netip.AddrPort]*packetConn{},
		conns:     map[*conn]struct{}{},
	}
}

// SetLink changes the direction from one machine to another.
func (n *Network) SetLink(from, to string, l Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[route{from, to}] = l
	n.release(retransmitDelay)
}

// Reset breaks all connections between two machines, as a firewall does that has lost its state. Bytes in flight are
// lost. New connections are not affected.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if r := c.route(); r == (route{a, b}) || r == (route{b, a}) {
			c.reset()
			c.peer.reset()
		}
	}
}

// release sends what was held back on links that are now up.
func (n *Network) release(after time.Duration) {
	for c := range n.conns {
		c.release(after)
		c.reject()
	}
}

// transit returns how long one packet takes on a route, and whether it is lost.
func (n *Network) transit(r route) (delay time.Duration, lost bool) {
	l := n.links[r]
	delay = baseDelay + l.Delay
	if l.Jitter > 0 {
		delay += time.Duration(n.rand.Int64N(int64(l.Jitter)))
	}
	return delay, l.Down || l.Loss > 0 && n.rand.Float64() < l.Loss
}

// freePort returns a port that nobody listens on at ip.
func (n *Network) freePort(ip netip.Addr) netip.AddrPort {
	for {
		n.lastPort = max(n.lastPort+1, firstFreePort)
		at := netip.AddrPortFrom(ip, n.lastPort)
		if !taken(n.listeners, at) && !taken(n.sockets, at) {
			return at
		}
	}
}

// taken reports whether binding at conflicts with a bound socket.
func taken[S any](bound map[netip.AddrPort]S, at netip.AddrPort) bool {
	for other := range bound {
		if other.Port() == at.Port() && (other == at || other.Addr().IsUnspecified() || at.Addr().IsUnspecified()) {
			return true
		}
	}
	return false
}

// find returns the socket that receives what is sent to an address, or nil.
func find[S any](bound map[netip.AddrPort]*S, at netip.AddrPort) *S {
	if s := bound[at]; s != nil {
		return s
	}
	return bound[netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port())]
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// parse reads host:port. The only name that resolves is localhost.
func parse(address string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: portText}
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "localhost":
		ip = loopback
	case host == "" || ip.IsUnspecified():
		ip = netip.IPv4Unspecified()
	case err != nil:
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(port)), nil
}

// opError wraps an error as package net does.
func opError(op string, at netip.AddrPort, err error) error {
	if errno, ok := err.(syscall.Errno); ok { //nolint:errorlint // never wrapped
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}

// waiter lets goroutines wait for a change of something that Network.mu guards.
type waiter struct{ changed chan struct{} } // nil while nobody waits

func (w *waiter) wake() {
	if w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
}

// wait unlocks mu until the next wake, or until the earlier of two times. A zero time means never.
func (w *waiter) wait(mu *sync.Mutex, a, b time.Time) {
	if w.changed == nil {
		w.changed = make(chan struct{})
	}
	changed := w.changed
	mu.Unlock()
	defer mu.Lock()
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		a = b
	}
	if a.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(time.Until(a))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}

// reached reports whether a time that is not zero has come.
func reached(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }
