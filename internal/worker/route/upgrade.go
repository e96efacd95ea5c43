package route

import (
	"bufio"
	"net"
	"net/http"
)

// upgrader keeps what a client has sent before the 101. ReverseProxy reads only from the hijacked connection.
type upgrader struct{ http.ResponseWriter }

func (u upgrader) Unwrap() http.ResponseWriter { return u.ResponseWriter }

func (u upgrader) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffered, err := http.NewResponseController(u.ResponseWriter).Hijack()
	if client, ok := c.(*conn); ok && buffered.Reader.Buffered() > 0 {
		c = bufferedConn{client, buffered.Reader}
	}
	return c, buffered, err
}

type bufferedConn struct {
	*conn
	buffer *bufio.Reader
}

func (c bufferedConn) Read(b []byte) (int, error) {
	if c.buffer.Buffered() > 0 {
		return c.buffer.Read(b)
	}
	return c.conn.Read(b)
}
