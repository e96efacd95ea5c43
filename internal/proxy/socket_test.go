package proxy

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// measuredConn records the size of the buffer of its latest read.
type measuredConn struct {
	net.Conn
	buffer atomic.Int64
}

func (c *measuredConn) Read(b []byte) (int, error) {
	c.buffer.Store(int64(len(b)))
	return c.Conn.Read(b)
}

func TestIdleTLSSocketHoldsASmallBuffer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		public, private, _ := ed25519.GenerateKey(nil)
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
		require.NoError(t, err)
		cfg := &tls.Config{
			Certificates:       []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
			InsecureSkipVerify: true, DynamicRecordSizingDisabled: true,
		}
		near, far := net.Pipe()
		from, sender := &measuredConn{Conn: tls.Server(near, cfg)}, tls.Client(far, cfg)
		var sent, got []byte
		done := make(chan error)
		go func() { done <- relay(nil, from, func(b []byte) error { got = append(got, b...); return nil }) }()
		for _, size := range []int{1, idleBufferSize, 1, 10_000, 16<<10 + idleBufferSize, 1 << 20} {
			message := bytes.Repeat([]byte("0123456789"), size)[:size]
			sent = append(sent, message...)
			_, err := sender.Write(message)
			require.NoError(t, err)
			bubble.Sleep(time.Second)
			assert.EqualValues(t, idleBufferSize, from.buffer.Load(), "after %d bytes", size)
		}
		far.Close()
		assert.ErrorIs(t, <-done, io.EOF)
		assert.True(t, bytes.Equal(sent, got))
	})
}
