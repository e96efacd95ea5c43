//go:build unix

package proxy

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/droverhq/drover/internal/net/forward"
)

// unbufferedReader returns a function that reads into a buffer of the pool, but holds none while it waits. The caller
// returns the buffer to the pool. unbufferedReader returns nil unless the connection is plain TCP.
func unbufferedReader(from net.Conn) func() ([]byte, error) {
	if peer, ok := from.(interface{ Stream() net.Conn }); ok {
		from = peer.Stream()
	}
	tcp, ok := from.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	var got []byte
	tryRead := func(fd uintptr) (done bool) {
		b, n := forward.Buffers.Get(), 0
		for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
			n, err = syscall.Read(int(fd), b)
		}
		if n > 0 {
			got = b[:n]
			return true
		}
		forward.Buffers.Put(b)
		if err == nil {
			err = io.EOF
		}
		return !errors.Is(err, syscall.EAGAIN)
	}
	return func() (b []byte, _ error) {
		if err := raw.Read(tryRead); err != nil {
			return nil, err
		}
		b, got = got, nil
		return b, err
	}
}
