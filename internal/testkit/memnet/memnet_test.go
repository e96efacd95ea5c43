package memnet

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"
)

const address = "127.0.0.1:7000"

// pair is a connection from the machine a to the machine b.
type pair struct {
	*Network
	a, b           *Host
	dialed, served net.Conn
}

func withPair(t *testing.T, f func(*testing.T, pair)) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		p := pair{Network: n, a: n.Host("a"), b: n.Host("b")}
		l, err := p.b.Listen(t.Context(), address)
		require.NoError(t, err)
		p.dialed, err = p.a.Dial(t.Context(), address)
		require.NoError(t, err)
		p.served, err = l.Accept()
		require.NoError(t, err)
		f(t, p)
	})
}

func write(t *testing.T, c net.Conn, text string) {
	_, err := io.WriteString(c, text)
	require.NoError(t, err)
}

// read returns what arrives within a second, and the error that ends it.
func read(t *testing.T, c net.Conn) (string, error) {
	require.NoError(t, c.SetReadDeadline(time.Now().Add(time.Second)))
	b, err := io.ReadAll(c)
	return string(b), err
}

func TestBytesStayInOrderThroughJitterAndLoss(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.SetLink("a", "b", Link{Jitter: time.Second, Loss: 0.3})
		want := make([]byte, 3*window) // more than fits, so that the writer waits
		for i := range want {
			want[i] = byte(i / 1000)
		}
		go func() {
			defer p.dialed.Close()
			for rest := want; len(rest) > 0; rest = rest[min(len(rest), 100_000):] {
				_, err := p.dialed.Write(rest[:min(len(rest), 100_000)])
				assert.NoError(t, err)
			}
		}()
		got, err := io.ReadAll(p.served)
		require.NoError(t, err)
		assert.True(t, bytes.Equal(want, got))
	})
}

func TestLinkThatIsDownHoldsOneDirection(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.SetLink("a", "b", Link{Down: true})
		write(t, p.dialed, "held")
		write(t, p.served, "back")
		got, err := read(t, p.served)
		assert.Empty(t, got)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		got, _ = read(t, p.dialed)
		assert.Equal(t, "back", got)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = p.a.Dial(ctx, address)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		require.NoError(t, p.dialed.Close())
		p.SetLink("a", "b", Link{})
		got, err = read(t, p.served)
		require.NoError(t, err)
		assert.Equal(t, "held", got)
	})
}

func TestKillResetsConnectionsAndRefusesNewOnes(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		write(t, p.served, "delivered")
		_, _ = read(t, p.served) // a second passes
		write(t, p.served, "in flight")
		p.b.Kill()
		got, err := read(t, p.dialed)
		assert.Equal(t, "delivered", got)
		require.ErrorIs(t, err, syscall.ECONNRESET)
		_, err = p.a.Dial(t.Context(), address)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)

		_, err = p.Host("b").Listen(t.Context(), address)
		require.NoError(t, err)
		_, err = p.Host("b").Listen(t.Context(), address)
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		_, err = p.b.Dial(t.Context(), address)
		require.ErrorIs(t, err, net.ErrClosed, "a killed process reaches nobody")
	})
}

func TestResetLosesBytesInFlight(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		write(t, p.dialed, "lost")
		p.Reset("b", "a")
		for _, c := range []net.Conn{p.dialed, p.served} {
			got, err := read(t, c)
			assert.Empty(t, got)
			require.ErrorIs(t, err, syscall.ECONNRESET)
		}
		assert.Empty(t, p.conns)
	})
}

func TestPausedProcessNeitherSendsNorReceives(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.b.Pause(true)
		write(t, p.dialed, "x")
		write(t, p.served, "x")
		for _, want := range []string{"", "x"} {
			for _, c := range []net.Conn{p.dialed, p.served} {
				got, _ := read(t, c)
				assert.Equal(t, want, got)
			}
			p.b.Pause(false)
		}
	})
}

func TestDatagramsAreLostWhileTheLinkIsDown(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		from, err := p.a.ListenPacket(t.Context(), "127.0.0.1:0")
		require.NoError(t, err)
		to, err := p.b.ListenPacket(t.Context(), address)
		require.NoError(t, err)
		for _, text := range []string{"lost", "delivered"} {
			p.SetLink("a", "b", Link{Down: text == "lost"})
			_, err = from.WriteTo([]byte(text), to.LocalAddr())
			require.NoError(t, err)
		}
		b := make([]byte, 100)
		n, sender, err := to.ReadFrom(b)
		require.NoError(t, err)
		assert.Equal(t, "delivered", string(b[:n]))
		assert.Equal(t, from.LocalAddr(), sender)
	})
}

func TestConnContract(t *testing.T) {
	nettest.TestConn(t, func() (dialed, served net.Conn, stop func(), err error) {
		n := New(1)
		l, err := n.Host("b").Listen(t.Context(), address)
		if err != nil {
			return nil, nil, nil, err
		}
		defer l.Close()
		if dialed, err = n.Host("a").Dial(t.Context(), address); err != nil {
			return nil, nil, nil, err
		}
		served, err = l.Accept()
		return dialed, served, func() { dialed.Close(); served.Close() }, err
	})
}

func TestEmptyReadDoesNotWait(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		require.NoError(t, p.served.SetReadDeadline(time.Now().Add(time.Second)))
		_, err := p.served.Read(nil)
		require.NoError(t, err)
	})
}

func TestConcurrentWritesDoNotInterleave(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		go func() { _, _ = p.dialed.Write(make([]byte, 2*window)) }()
		_, err := p.served.Read(make([]byte, 1)) // makes room, which the next Write must not take
		require.NoError(t, err)
		rest := make(chan []byte)
		time.AfterFunc(time.Second, func() {
			got, _ := read(t, p.served)
			rest <- []byte(got)
		})
		write(t, p.dialed, "x")
		assert.Equal(t, 2*window-1, bytes.IndexByte(<-rest, 'x'))
	})
}

func TestCloseWithUnreadBytesResets(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		write(t, p.dialed, "unread")
		_, _ = read(t, p.dialed) // a second passes
		write(t, p.served, "last")
		require.NoError(t, p.served.Close())
		got, err := read(t, p.dialed)
		assert.Equal(t, "last", got)
		require.ErrorIs(t, err, syscall.ECONNRESET)
	})
}

func TestWritesToAMachineWithoutPowerFillTheWindow(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.SetLink("a", "b", Link{Down: true})
		p.SetLink("b", "a", Link{Down: true})
		p.b.Kill()
		require.NoError(t, p.dialed.SetWriteDeadline(time.Now().Add(time.Second)))
		n, err := p.dialed.Write(make([]byte, 2*window))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		assert.Equal(t, window, n)

		require.NoError(t, p.dialed.SetWriteDeadline(time.Time{}))
		time.AfterFunc(time.Second, func() {
			p.SetLink("a", "b", Link{})
			p.SetLink("b", "a", Link{})
		})
		_, err = p.dialed.Write(make([]byte, 2*window))
		require.ErrorIs(t, err, syscall.EPIPE)
	})
}
