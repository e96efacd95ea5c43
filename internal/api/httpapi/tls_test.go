package httpapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/certtest"
)

// secureServer is a server with HTTPS.
type secureServer struct {
	*httpapi.Server
	ca   *certtest.Pair
	cert atomic.Pointer[tls.Certificate]
}

func serveTLS(t *testing.T, l net.Listener, node httpapi.Node, connections int64) *secureServer {
	s := &secureServer{ca: certtest.NewCA(t)}
	s.Server = httpapi.New(config.Default().HTTP, node, "v1", slog.New(slog.DiscardHandler))
	s.cert.Store(s.ca.Issue(t).TLS())
	s.Certificate = s.cert.Load
	s.SetLimits(connections, 1<<20, 1<<20)
	go s.Serve(l)
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	return s
}

func (s *secureServer) dial(t *testing.T, p *pipes) *tls.Conn {
	raw, err := p.dial(t.Context(), "", "")
	require.NoError(t, err)
	t.Cleanup(func() { raw.Close() })
	return tls.Client(raw, s.ca.Trust())
}

func (s *secureServer) requireErrors(t *testing.T, n int) {
	t.Helper()
	require.Contains(t, send(s, "GET", "/metrics", "").Body.String(),
		fmt.Sprintf("\ndrover_http_handshake_errors_total %d\n", n))
}

func requireHealthy(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := fmt.Fprint(c, "GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
	require.NoError(t, err)
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(t, err)
	_, err = io.ReadAll(r.Body)
	require.NoError(t, err)
	require.Equal(t, 200, r.StatusCode)
}

func TestHTTPSProtocols(t *testing.T) {
	l := httptest.NewUnstartedServer(nil).Listener
	s := serveTLS(t, l, &httpapitest.Node{}, 100)
	for version, ok := range map[uint16]bool{tls.VersionTLS11: false, tls.VersionTLS12: true, tls.VersionTLS13: true} {
		config := s.ca.Trust()
		config.MinVersion, config.MaxVersion, config.NextProtos = version, version, []string{"h2", "http/1.1"}
		c, err := tls.Dial("tcp", l.Addr().String(), config)
		if !ok {
			require.ErrorContains(t, err, "protocol version")
			continue
		}
		require.NoError(t, err)
		require.Equal(t, "http/1.1", c.ConnectionState().NegotiatedProtocol)
		requireHealthy(t, c)
		c.Close()
	}

	r, err := http.Post("http://"+l.Addr().String()+"/entities/counter/a", "application/json",
		strings.NewReader(strings.Repeat(" ", 1<<20)))
	require.NoError(t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	require.Equal(t, 400, r.StatusCode)
	require.Equal(t, "application/problem+json", r.Header.Get("Content-Type"))
	require.Contains(t, string(body), "begin the address with https://")
}

func TestRenewalKeepsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		s := serveTLS(t, p, &httpapitest.Node{}, 100)
		old := s.dial(t, p)
		requireHealthy(t, old)
		renewed := s.ca.Issue(t)
		s.cert.Store(renewed.TLS())
		c := s.dial(t, p)
		requireHealthy(t, c)
		require.True(t, renewed.Cert.Equal(c.ConnectionState().PeerCertificates[0]))
		requireHealthy(t, old)

		<-time.After(2*time.Minute + time.Second)
		connections, _, _ := s.Usage()
		require.Zero(t, connections, "idle connections end although nobody reads the close_notify alert")
	})
}

func TestStalledHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		s := serveTLS(t, p, &httpapitest.Node{}, 100)
		s.dial(t, p).NetConn().Close() // a TCP probe
		stalled, began := s.dial(t, p).NetConn(), time.Now()
		stalled.Write([]byte{22, 3, 1})
		requireHealthy(t, s.dial(t, p))
		require.Zero(t, time.Since(began))
		io.ReadAll(stalled)
		require.Equal(t, 10*time.Second, time.Since(began))
		s.requireErrors(t, 1)
	})
}

func TestConnectionCapOverTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		s := serveTLS(t, p, &httpapitest.Node{}, 16)
		distant, began := s.dial(t, p), time.Now()
		require.NoError(t, distant.Handshake())
		for range 32 {
			s.dial(t, p) // never sends a ClientHello
			connections, _, _ := s.Usage()
			require.LessOrEqual(t, connections, int64(16))
		}
		require.Less(t, time.Since(began), time.Second, "silent connections are evicted")
		requireHealthy(t, distant)
		requireHealthy(t, s.dial(t, p))
	})
}

// failingBackup is a node whose backup fails after its first bytes.
type failingBackup struct{ *httpapitest.Node }

func (failingBackup) EncryptedBackup(_ context.Context, to io.Writer, _ bool) error {
	fmt.Fprint(to, "half")
	return io.ErrClosedPipe
}

func TestFailedBackupIsIncompleteOverTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		c := serveTLS(t, p, failingBackup{&httpapitest.Node{}}, 100).dial(t, p)
		fmt.Fprint(c, "POST /cluster/backup HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		require.NoError(t, err)
		body, err := io.ReadAll(r.Body)
		require.Equal(t, "half", string(body))
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}
