package proxy

import (
	"context"
	"errors"
	"net"

	"github.com/droverhq/drover/internal/base/wait"
)

// hopConn is a connection to the next hop.
type hopConn struct {
	net.Conn
	ctx    context.Context // ends when it is closed
	cancel context.CancelFunc
}

// Write delays an error, because Transport would drop a response that the next hop has sent before it closed.
func (c *hopConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil {
		_ = wait.For(c.ctx, lingerTimeout) // the reader closes it when it is done
	}
	return n, err
}

func (c *hopConn) Close() error {
	defer c.cancel()
	return c.Conn.Close()
}

func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
