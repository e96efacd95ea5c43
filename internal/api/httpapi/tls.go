package httpapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
)

const (
	// handshakeGrace is how long a connection is safe from eviction after its ClientHello. The first request is one or
	// two round trips away.
	handshakeGrace = time.Second
	// closeTimeout bounds the close_notify alert to a client that does not read. Shutdown waits for each.
	closeTimeout = 50 * time.Millisecond
	// A rejected plain request is read on within these limits. Closing at once would reset the connection, and the
	// client would lose the answer.
	lingerTimeout = time.Second
	lingerBytes   = 8 << 20
)

var errPlainHTTP = &problem.Error{
	Kind:   problem.BadRequest,
	Detail: "this port serves HTTPS, and the request is plain HTTP",
	Hint:   "begin the address with https://, and name the CA file unless the system trusts the certificate",
}

// tlsListener serves TLS on the connections of a cappedListener, so that handshakes count against the cap.
type tlsListener struct {
	net.Listener
	server *Server
	config *tls.Config
}

func (s *Server) newTLSListener(l *cappedListener) *tlsListener {
	return &tlsListener{Listener: l, server: s, config: &tls.Config{
		MinVersion: tls.VersionTLS12,
		// No HTTP/2: the connection cap, eviction and Retire rely on one request at a time on each connection.
		NextProtos: []string{"http/1.1"},
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c := cappedConn(hello.Conn)
			c.awaitTurn(handshakeCost)
			c.awaitClient(handshakeGrace)
			return nil, nil
		},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificate(), nil },
	}}
}

// Accept implements net.Listener. It does not wait for the handshake.
func (l *tlsListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &tlsConn{Conn: tls.Server(raw, l.config), server: l.server}, nil
}

// tlsConn performs the handshake in its first Read, so the handshake and the first request's headers share
// headerTimeout. net/http would do it for a *tls.Conn, but it answers plain HTTP with text instead of a problem.
type tlsConn struct {
	*tls.Conn
	server *Server
	once   sync.Once
	failed bool
}

// HandshakeContext leaves the handshake to Read. From Go 1.27, net/http calls it on any connection that has it.
func (*tlsConn) HandshakeContext(context.Context) error { return nil }

// Read implements net.Conn.
func (c *tlsConn) Read(p []byte) (int, error) {
	if c.once.Do(c.handshake); c.failed {
		return 0, io.EOF
	}
	n, err := c.Conn.Read(p)
	cappedConn(c).received(p[:n])
	return n, err
}

func (c *tlsConn) handshake() {
	_ = c.SetWriteDeadline(time.Now().Add(headerTimeout)) // if it fails, so does the write
	err := c.Handshake()                                  //nolint:noctx // the deadlines and Close end it
	c.failed = err != nil
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) { // a TCP probe, or an eviction
		return
	}
	c.server.handshakeErrors.Inc()
	c.server.log.Debug("an HTTPS handshake failed", "client", c.RemoteAddr().String(), "error", err)
	if e, ok := errors.AsType[tls.RecordHeaderError](err); ok && e.Conn != nil && isMethod(e.RecordHeader[:3]) {
		rejectPlain(cappedConn(e.Conn))
	}
}

// isMethod reports whether text could begin an HTTP request.
func isMethod(text []byte) bool {
	return !bytes.ContainsFunc(text, func(r rune) bool { return r < 'A' || r > 'Z' })
}

// rejectPlain answers a plain HTTP request. It does not redirect: the client would go on sending its token in clear
// text, and nobody would notice. Errors mean that the client is gone.
func rejectPlain(c *conn) {
	body := bodyOf(errPlainHTTP).text()
	_ = c.SetDeadline(time.Now().Add(lingerTimeout))
	fmt.Fprintf(c, "HTTP/1.1 400 Bad Request\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n"+
		"Connection: close\r\n\r\n%s\n", len(body)+1, body)
	_ = c.CloseWrite()
	_, _ = io.CopyN(io.Discard, c, lingerBytes)
}

// Close implements net.Conn.
func (c *tlsConn) Close() error {
	defer time.AfterFunc(closeTimeout, func() { _ = c.NetConn().Close() }).Stop()
	return c.Conn.Close()
}
