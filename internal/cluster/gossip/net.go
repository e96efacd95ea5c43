package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/droverhq/drover/internal/net/reach"
)

// network is memberlist's own transport, whose connections end when the cluster is closed: memberlist tries
// addresses one after the other, waits ten seconds for each that does not answer, and knows no end of it.
type network struct {
	*memberlist.NetTransport
	ctx context.Context
	at  string // where it listens
	// told is the address that others are told, with a port or without; empty: at.
	told string
	cut  func(address string) bool // see Config
}

// bind listens for gossip, by TCP and UDP.
func bind(ctx context.Context, cfg Config, logger *log.Logger) (*network, error) {
	at, err := reach.Listen(ctx, cfg.Resolver, cfg.Bind) // memberlist takes a name for all addresses there are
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
	const tries = 10 // a free port for TCP may be taken for UDP
	for try := 1; ; try++ {
		listen := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: int(port), Logger: logger}
		t, err := memberlist.NewNetTransport(listen)
		if err == nil {
			at := net.JoinHostPort(host, strconv.Itoa(t.GetAutoBindPort()))
			return &network{NetTransport: t, ctx: ctx, at: at, told: cfg.Advertise, cut: cfg.cut}, nil
		}
		if port != 0 || try == tries {
			return nil, err
		}
	}
}

// bound gives the address that is listened on, host:port.
func (n *network) bound() string { return n.at }

// FinalAdvertiseAddr implements memberlist.Transport: it gives what others are told.
func (n *network) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	told, err := netip.ParseAddrPort(reach.WithPort(n.told, n.at))
	if err != nil {
		return nil, 0, fmt.Errorf("gossip.advertise: want an IP address: %w", err)
	}
	return told.Addr().Unmap().AsSlice(), int(told.Port()), nil
}

func bindError(bind string, err error) error {
	if strings.Contains(err.Error(), "address already in use") {
		return fmt.Errorf("gossip.bind = %q: the port is in use: stop the other process or choose another port", bind)
	}
	return fmt.Errorf("gossip.bind = %q: %w", bind, err)
}

// DialTimeout implements memberlist.Transport.
func (n *network) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	if n.cut != nil && n.cut(address) {
		return nil, fmt.Errorf("%s is cut off by a test", address)
	}
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(n.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &endingConn{conn, context.AfterFunc(n.ctx, func() { conn.Close() })}, nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (n *network) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return n.DialTimeout(a.Addr, timeout)
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (n *network) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if n.cut != nil && n.cut(a.Addr) {
		return time.Now(), nil
	}
	return n.NetTransport.WriteToAddress(b, a)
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
