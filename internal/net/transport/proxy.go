package transport

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/droverhq/drover/sharding"
)

const (
	// proxyConnsOfNode is connsOfNode for the class Proxy, which has a connection for each open request. It is the
	// number of TCP ports.
	proxyConnsOfNode = 1 << 16
	// proxyDials bounds the concurrent handshakes of that class with one node, so that a burst of clients leaves most
	// of handshakesOfAddr to the other classes.
	proxyDials = 16
)

// Proxy accepts the connections of class proxy that peers make.
func (t *Transport) Proxy() net.Listener { return t.proxy }

// DialProxy makes a connection of class proxy.
func (t *Transport) DialProxy(ctx context.Context, to sharding.Member) (net.Conn, error) {
	addr, known := t.address(to)
	if !known {
		return nil, fmt.Errorf("%s: %w", to, ErrUnknownPeer)
	}
	stored, _ := t.proxyDials.LoadOrStore(to.Node, make(chan struct{}, proxyDials))
	dials := stored.(chan struct{})
	select {
	case dials <- struct{}{}:
		defer func() { <-dials }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c, err := t.dial(ctx, addr, Proxy, to)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// CloseWrite passes on the half-close of a proxied connection. Like Close, it sends no TLS alert.
func (c *conn) CloseWrite() error {
	if half, ok := c.raw.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Stream returns the connection that Read and Write use: TCP, or TLS on top of it.
func (c *conn) Stream() net.Conn { return c.Conn }

// acceptProxy waits for room in the backlog, because the peer may already have sent a request that it cannot repeat.
func (t *Transport) acceptProxy(c *conn) {
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.HandshakeTimeout)
	defer cancel()
	select {
	case t.proxy.ch <- c:
		return
	case <-t.proxy.done:
	case <-ctx.Done():
	}
	c.Close()
}
