package httpapi_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// newFlooded returns a server like that of newLimited, with other limits, entities and log.
func newFlooded(
	t *testing.T, conns int64, log io.Writer, ask func(context.Context, httpapi.Message) ([]byte, error),
) *limited {
	l := &limited{t: t, backlog: make(chan net.Conn, conns), closed: make(chan struct{})}
	node := &httpapitest.Node{Known: []sharding.TypeName{"counter"}, OnAsk: ask}
	l.Server = httpapi.New(config.Default().HTTP, node, "v1.2.3", slog.New(slog.NewTextHandler(log, nil)))
	l.SetLimits(conns, testBudget, testBudget)
	go l.Serve(l)
	t.Cleanup(func() {
		<-time.After(time.Minute) // the clients have disconnected
		assert.NoError(t, l.Shutdown(context.Background()))
	})
	return l
}

func hang(ctx context.Context, _ httpapi.Message) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// A goroutine that becomes ready behind a burst, like that of a heartbeat, waits for only a part of it. The whole burst
// is still served.
func TestBurstOfRequestsLetsOtherGoroutinesRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const burst = 2000
		var handled atomic.Int64
		l := newFlooded(t, 4*burst, io.Discard, func(ctx context.Context, m httpapi.Message) ([]byte, error) {
			handled.Add(1)
			return hang(ctx, m)
		})
		start := make(chan struct{})
		for range burst {
			c := l.dial("")
			go func() {
				<-start
				io.WriteString(c, askText("e", "1"))
			}()
		}
		synctest.Wait()
		close(start)
		var most int64
		for before := int64(0); before < burst; {
			runtime.Gosched()
			now := handled.Load()
			most, before = max(most, now-before), now
		}
		assert.Less(t, most, int64(burst/2))
	})
}

// serveOnLoopback returns a function that connects to the server and sends a text.
func serveOnLoopback(t *testing.T, s *httpapi.Server) (dial func(text string) net.Conn) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go s.Serve(listener)
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	return func(text string) net.Conn {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		_, err = io.WriteString(c, text)
		require.NoError(t, err)
		return c
	}
}

func TestConnectionsAreTakenAgainOnceNoRequestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		open := l.dial("")
		l.Saturate()
		l.EndRound()
		go io.WriteString(open, askText("e", "1"))
		l.reply(open, atOnce)
		for range 5 {
			<-time.After(20 * time.Millisecond)
			l.expect(200, askText("e", "1"), atOnce)
		}
	})
}

// starvedConn is written by a goroutine that waits for a processor before each write.
type starvedConn struct{ net.Conn }

func (c starvedConn) Write(b []byte) (int, error) {
	<-time.After(100 * time.Millisecond)
	return c.Conn.Write(b)
}

// Without the 503, the client would not know that its message was not executed.
func TestStarvedServerAnswersWhatItRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		l.Saturate()
		client, server := net.Pipe()
		defer client.Close()
		l.backlog <- starvedConn{server}
		go io.WriteString(client, askText("e", "1"))
		status, body := l.reply(client, time.Second)
		assert.Equal(t, http.StatusServiceUnavailable, status)
		assert.Contains(t, body, "it was not executed")
	})
}

func TestLimitsAreLoggedOnceAMinute(t *testing.T) {
	for name, limit := range map[string]func(l *limited){
		"processors": func(l *limited) { l.Saturate() },
		"connections": func(l *limited) {
			for range testConns * 3 / 4 {
				l.dial(askText("e", "1"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log bytes.Buffer
				l := newFlooded(t, testConns, &log, hang)
				limit(l)
				for range 3 {
					l.expect(503, askText("e", "1"), atOnce)
				}
				synctest.Wait()
				assert.Equal(t, 1, strings.Count(log.String(), "level=WARN"), log.String())
			})
		})
	}
}

// The end of a client's stream does not say whether it still reads, so one that half-closes counts as gone. It is never
// told that its ask was not executed.
func TestAskEndsWhenItsClientClosesOrHalfCloses(t *testing.T) {
	asked, ended := make(chan struct{}), make(chan error)
	s := open(t, &httpapitest.Node{
		Known: []sharding.TypeName{"counter"},
		OnAsk: func(ctx context.Context, _ httpapi.Message) ([]byte, error) {
			asked <- struct{}{}
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		},
	})
	dial := serveOnLoopback(t, s)
	const line = `{"id":"e","message":1}` + "\n"
	for _, request := range []string{
		askText("e", "1"),
		postHead("/entities/counter", len(line)) + line,
		postHead("/batches/counter", len(line)) + line,
	} {
		c := dial(request)
		<-asked
		require.NoError(t, c.(*net.TCPConn).CloseWrite())
		require.ErrorIs(t, <-ended, context.Canceled)
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		require.NoError(t, err)
		body, _ := io.ReadAll(r.Body)
		assert.Contains(t, string(body), "unknown-outcome")
	}
}
