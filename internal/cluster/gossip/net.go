package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/droverhq/drover/internal/net/reach"
)

const (
	maxDatagram   = 64 << 10
	receiveBuffer = 2 << 20                // of the UDP socket, for bursts
	socketBackoff = 100 * time.Millisecond // after a failed accept or read, such as for lack of file descriptors
)

// network is memberlist's transport on a reach.Network. Its connections end when the cluster is closed, because
// memberlist tries addresses one after the other, waits ten seconds for each, and cannot be interrupted.
type network struct {
	ctx       context.Context
	sockets   reach.Network
	tcp       net.Listener
	udp       net.PacketConn
	at        string                    // where it listens, host:port
	advertise string                    // with or without a port; empty: at
	cut       func(address string) bool // see Config
	log       *log.Logger

	packets  chan *memberlist.Packet
	streams  chan net.Conn
	closed   chan struct{}
	shutdown sync.Once
	readers  sync.WaitGroup
}

// bind listens for gossip, by TCP and UDP.
func bind(ctx context.Context, cfg Config, logger *log.Logger) (*network, error) {
	at, err := reach.Listen(ctx, cfg.Resolver, cfg.Bind)
	if err != nil {
		return nil, err
	}
	host, portText, _ := net.SplitHostPort(at)
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("the port: %w", err)
	}
	if cfg.Advertise == "" && reach.IsAll(at) {
		return nil, errors.New("other nodes cannot connect to a wildcard address: set gossip.advertise")
	}
	n := &network{
		ctx: ctx, sockets: cfg.Network, advertise: cfg.Advertise, cut: cfg.cut, log: logger,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), closed: make(chan struct{}),
	}
	const tries = 10 // a free port for TCP may be taken for UDP
	for try := 1; ; try++ {
		if err = n.listen(host, portText); err == nil {
			break
		} else if port != 0 || try == tries {
			return nil, err
		}
	}
	n.readers.Go(n.accept)
	n.readers.Go(n.receive)
	return n, nil
}

func (n *network) listen(host, port string) (err error) {
	if n.tcp, err = n.sockets.Listen(n.ctx, net.JoinHostPort(host, port)); err != nil {
		return err
	}
	_, port, _ = net.SplitHostPort(n.tcp.Addr().String())
	n.at = net.JoinHostPort(host, port)
	if n.udp, err = n.sockets.ListenPacket(n.ctx, n.at); err != nil {
		return errors.Join(err, n.tcp.Close())
	}
	if udp, ok := n.udp.(*net.UDPConn); ok {
		_ = udp.SetReadBuffer(receiveBuffer) // a system that refuses keeps its default
	}
	return nil
}

func (n *network) accept() {
	for {
		conn, err := n.tcp.Accept()
		if err != nil {
			if !n.backOff(err) {
				return
			}
			continue
		}
		select {
		case n.streams <- conn:
		case <-n.closed:
			conn.Close()
		}
	}
}

func (n *network) receive() {
	buf := make([]byte, maxDatagram)
	for {
		size, from, err := n.udp.ReadFrom(buf)
		if err != nil && !n.backOff(err) {
			return
		}
		if err != nil || size == 0 {
			continue
		}
		select {
		case n.packets <- &memberlist.Packet{Buf: bytes.Clone(buf[:size]), From: from, Timestamp: time.Now()}:
		case <-n.closed:
		}
	}
}

// backOff waits after an error of a socket, and reports whether the socket is still open.
func (n *network) backOff(err error) bool {
	select {
	case <-n.closed:
		return false
	case <-time.After(socketBackoff):
		n.log.Printf("[ERR] memberlist: %v", err)
		return true
	}
}

// PacketCh implements memberlist.NodeAwareTransport, as do the following.
func (n *network) PacketCh() <-chan *memberlist.Packet { return n.packets }

func (n *network) StreamCh() <-chan net.Conn { return n.streams }

func (n *network) Shutdown() (err error) {
	n.shutdown.Do(func() {
		close(n.closed)
		err = errors.Join(n.tcp.Close(), n.udp.Close())
		n.readers.Wait()
	})
	return err
}

func (n *network) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	told, err := netip.ParseAddrPort(reach.WithPort(n.advertise, n.at))
	if err != nil {
		return nil, 0, fmt.Errorf("gossip.advertise: want an IP address: %w", err)
	}
	return told.Addr().Unmap().AsSlice(), int(told.Port()), nil
}

func (n *network) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if n.cut != nil && n.cut(address) {
		return nil, fmt.Errorf("%s is cut off by a test", address)
	}
	conn, err := reach.DialTimeout(n.ctx, n.sockets, address, timeout)
	if err != nil {
		return nil, err
	}
	return &endingConn{conn, context.AfterFunc(n.ctx, func() { conn.Close() })}, nil
}

func (n *network) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return n.DialTimeout(a.Addr, timeout)
}

func (n *network) WriteTo(b []byte, address string) (time.Time, error) {
	if n.cut != nil && n.cut(address) {
		return time.Now(), nil
	}
	to, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return time.Time{}, err
	}
	_, err = n.udp.WriteTo(b, to)
	return time.Now(), err
}

func (n *network) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return n.WriteTo(b, a.Addr)
}

func bindError(bind string, err error) error {
	if strings.Contains(err.Error(), "address already in use") {
		return fmt.Errorf("gossip.bind = %q: the port is in use: stop the other process or choose another port", bind)
	}
	return fmt.Errorf("gossip.bind = %q: %w", bind, err)
}

// endingConn is closed with the cluster.
type endingConn struct {
	net.Conn
	stop func() bool
}

// Close implements net.Conn.
func (c *endingConn) Close() error {
	c.stop()
	return c.Conn.Close()
}
