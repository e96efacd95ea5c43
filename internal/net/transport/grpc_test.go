package transport

import (
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// brokenPipe is a connection whose writes can fail while its reads still block.
type brokenPipe struct {
	net.Conn
	broken atomic.Bool
}

func (p *brokenPipe) Write(b []byte) (int, error) {
	if p.broken.Load() {
		return 0, syscall.EPIPE
	}
	return p.Conn.Write(b)
}

func TestFailedWriteEndsCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, b := start(t, "a"), start(t, "b")
		meet(a, b)
		conn, err := a.dial(t.Context(), b.Addr().String(), Call, b.member)
		require.NoError(t, err)
		pipe := &brokenPipe{Conn: conn.Conn}
		conn.Conn = pipe
		client, err := a.grpc.calls(conn)
		require.NoError(t, err)
		defer client.close()
		_, err = client.call(t.Context(), "first", nil)
		require.NoError(t, err)

		pipe.broken.Store(true)
		began := time.Now()
		errs := make(chan error, 4)
		for range cap(errs) { // the last calls begin after gRPC's writer has exited
			go func() {
				_, err := client.call(t.Context(), "next", nil)
				errs <- err
			}()
			bubble.Sleep(time.Millisecond)
		}
		for range cap(errs) {
			require.ErrorIs(t, <-errs, syscall.EPIPE)
		}
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestMethodLongerThanItsRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, b := start(t, "a"), start(t, "b")
		c, err := a.dial(t.Context(), b.Addr().String(), Call, b.member)
		require.NoError(t, err)
		client, err := a.grpc.client(c)
		require.NoError(t, err)
		defer client.Close()
		var r received
		require.NoError(t, client.Invoke(t.Context(), callPath, mem.BufferSlice{mem.SliceBuffer("\x01mbody")}, &r))
		err = client.Invoke(t.Context(), callPath, mem.BufferSlice{mem.SliceBuffer("\xffm")}, &r)
		require.Equal(t, codes.InvalidArgument, status.Code(err))
	})
}
