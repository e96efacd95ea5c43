package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// limited is a server with small limits on connections without buffers, for use in a synctest bubble. Entity "large"
// replies with largeBody, and entity "hang" never replies.
type limited struct {
	*httpapi.Server
	t       *testing.T
	backlog chan net.Conn
	closed  chan struct{}
	once    sync.Once
	refused atomic.Int64 // requests for the type counter
}

const (
	testConns  = 32
	testBudget = 4 << 20
)

var largeBody = `"` + strings.Repeat("x", 1_000_000) + `"`

// withoutEvents keeps event streams open.
type withoutEvents struct{ *httpapitest.Node }

func (withoutEvents) Events(context.Context, events.ID) (events.Page, error) {
	return events.Page{}, nil
}

func newLimited(t *testing.T) *limited {
	l := &limited{t: t, backlog: make(chan net.Conn, 1000), closed: make(chan struct{})}
	known := []sharding.TypeName{"counter", "slow", "slower"}
	node := &httpapitest.Node{Known: known, OnAsk: func(ctx context.Context, m httpapi.Message) ([]byte, error) {
		switch m.Entity {
		case "large":
			return []byte("\x01" + largeBody), nil
		case "hang":
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return []byte("\x01true"), nil
	}, OnRefusal: func(t sharding.TypeName) {
		if t == "counter" {
			l.refused.Add(1)
		}
	}}
	l.Server = open(t, withoutEvents{node})
	l.SetLimits(testConns, testBudget, testBudget)
	go l.Serve(l)
	t.Cleanup(func() {
		<-time.After(time.Minute) // the clients have disconnected
		conns, bodies, replies := l.Usage()
		assert.Zero(t, conns+bodies+replies, "%d connections, %d and %d bytes", conns, bodies, replies)
		assert.NoError(t, l.Shutdown(context.Background()))
	})
	return l
}

func (l *limited) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *limited) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }
func (l *limited) Addr() net.Addr { return &net.TCPAddr{} }

// dial connects and sends text in the background.
func (l *limited) dial(text string) net.Conn {
	client, server := net.Pipe()
	l.t.Cleanup(func() { client.Close() })
	l.backlog <- server
	if text != "" {
		go io.WriteString(client, text)
	}
	synctest.Wait()
	return client
}

// reply reads a response, which has to arrive within timeout.
func (l *limited) reply(c net.Conn, timeout time.Duration) (status int, body string) {
	l.t.Helper()
	c.SetReadDeadline(time.Now().Add(timeout))
	r, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(l.t, err)
	b, err := io.ReadAll(r.Body)
	require.NoError(l.t, err)
	return r.StatusCode, string(b)
}

func (l *limited) expect(status int, request string, timeout time.Duration) string {
	l.t.Helper()
	got, body := l.reply(l.dial(request), timeout)
	require.Equal(l.t, status, got, "%.300s", body)
	return body
}

func postHead(path string, length int) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", path, length)
}

func askText(entity, body string) string {
	return postHead("/entities/counter/"+entity, len(body)) + body
}

const (
	probeText = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
	atOnce    = time.Millisecond
)

// Connections on which the server waits for the client make way for new ones.
func TestWaitingConnectionsLockNobodyOut(t *testing.T) {
	for name, occupy := range map[string]func(l *limited){
		"silent":       func(l *limited) { l.dial("") },
		"half a head":  func(l *limited) { l.dial("GET /healthz HT") },
		"half a body":  func(l *limited) { l.dial(postHead("/entities/counter/e", 100) + "{") },
		"keep-alive":   func(l *limited) { l.expect(200, probeText, 5*time.Second) },
		"unread reply": func(l *limited) { l.dial(probeText) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLimited(t)
				for range 2 * testConns {
					occupy(l)
					conns, _, _ := l.Usage()
					require.LessOrEqual(t, conns, int64(testConns))
				}
				l.expect(200, probeText, 5*time.Second)
				<-time.After(3 * time.Second)
				l.expect(200, askText("e", "1"), atOnce)
			})
		})
	}
}

// Running requests are never evicted. Those beyond the limit are refused, and probes are still served.
func TestProbesPassRunningRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		first := l.dial(askText("hang?timeout=20s", "1"))
		for range testConns - testConns/16 - 1 {
			l.dial(askText("hang", "1"))
		}
		<-time.After(10 * time.Second)
		assert.Contains(t, l.expect(503, askText("e", "1"), atOnce), "as many HTTP requests")
		l.expect(200, probeText, atOnce)
		status, _ := l.reply(first, time.Minute)
		assert.Equal(t, 504, status)
	})
}

func TestStalledUploadsLockNoTypeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		for range testConns * 3 / 4 {
			l.dial(postHead("/entities/counter/e", 100) + "{")
		}
		l.expect(200, askText("e", "1"), atOnce)
	})
}

// A flood of one type leaves connections for the others, and all types together leave some for operators.
func TestFloodLeavesConnectionsForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		flood := func(typ string, requests int) {
			for range requests {
				l.dial(postHead("/entities/"+typ+"/hang", 1) + "1")
			}
		}
		flood("slow", testConns/2+testConns/16)
		assert.Contains(t, l.expect(503, postHead("/entities/slow/e", 1)+"1", time.Second), `"overloaded":true`)
		l.expect(200, askText("e", "1"), time.Second)
		<-time.After(5 * time.Second)
		flood("slower", testConns/2-testConns/8)
		assert.Contains(t, l.expect(503, askText("e", "1"), 5*time.Second), `"overloaded":true`)
		l.expect(200, "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n", 5*time.Second)
		status, _ := l.reply(l.dial("GET /cluster/members HTTP/1.1\r\nHost: localhost\r\n\r\n"), 5*time.Second)
		assert.NotEqual(t, 503, status)
	})
}

// Event streams never end by themselves, so they must not take the connections that are reserved for probes.
func TestEventStreamsLeaveConnectionsForProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		for range testConns {
			go io.Copy(io.Discard, l.dial("GET /cluster/events HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		}
		l.expect(200, probeText, 5*time.Second)
	})
}

func TestSaturatedServerTakesNoConnectionsForMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		open := l.dial("")
		l.Saturate()
		assert.Contains(t, l.expect(503, askText("e", "1"), atOnce), `"overloaded":true`)
		l.expect(200, probeText, atOnce)
		go io.WriteString(open, askText("e", "1"))
		status, _ := l.reply(open, atOnce)
		assert.Equal(t, 200, status)
		<-time.After(time.Second)
		l.expect(200, askText("e", "1"), time.Second)
	})
}

// A refusal is counted for its limit, and for its type.
func TestRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		const requests = testConns * 3 / 4
		for range requests {
			l.dial(askText("hang", "1"))
			synctest.Wait()
		}
		const refused = requests - testConns/2 - testConns/16
		assert.EqualValues(t, refused, l.refused.Load())
		assert.Contains(t, send(l.Server, "GET", "/metrics", "").Body.String(),
			fmt.Sprintf("drover_http_refused_total{limit=%q} %d\n", "type", refused))
	})
}

// Stalled uploads stay within the budget, do not delay smaller requests, and are aborted for an upload that needs
// their memory.
func TestStalledUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		upload := askText("e", largeBody)
		var stalled []net.Conn
		for range 5 {
			stalled = append(stalled, l.dial(upload[:len(upload)-1]))
		}
		_, bodies, _ := l.Usage()
		assert.EqualValues(t, 3*len(largeBody), bodies)
		l.expect(200, askText("e", "1"), atOnce)
		l.expect(200, askText("e", largeBody[:100_000]+`"`), atOnce)
		l.expect(200, upload, 5*time.Second)
		aborted := 0 // how many depends on which of the waiting uploads goes first
		for _, c := range stalled[:3] {
			c.SetReadDeadline(time.Now().Add(time.Millisecond))
			if r, err := http.ReadResponse(bufio.NewReader(c), nil); err == nil {
				body, _ := io.ReadAll(r.Body)
				assert.Equal(t, 503, r.StatusCode)
				assert.Contains(t, string(body), "too slowly")
				aborted++
			}
		}
		assert.Positive(t, aborted)
	})
}

// Bodies that have arrived count until their requests end. A request that finds no space is refused.
func TestBodiesOfRunningRequestsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		for range 3 {
			l.dial(askText("hang", largeBody))
		}
		assert.Contains(t, l.expect(503, askText("e", largeBody), 6*time.Second), "as many request bodies")
	})
}

// A client that waits for space in the budget has not stalled, and keeps its connection.
func TestWaitingUploadIsNotEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		for range 3 {
			l.dial(askText("hang?timeout=4s", largeBody))
		}
		waiting := l.dial(askText("e", largeBody))
		<-time.After(3 * time.Second)
		for range testConns - testConns/8 - 2 {
			l.dial(askText("hang", "1"))
		}
		status, _ := l.reply(waiting, 2*time.Second)
		assert.Equal(t, 200, status)
	})
}

// Replies that nobody reads stay within the budget, and are aborted for a client that does read.
func TestStalledReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		for range 3 {
			l.dial(askText("large", "1"))
		}
		assert.Contains(t, l.expect(504, askText("large", "1"), atOnce), "the message was handled")
		l.expect(200, askText("e", "1"), atOnce)
		<-time.After(3 * time.Second)
		assert.True(t, l.expect(200, askText("large", "1"), atOnce) == largeBody+"\n")
	})
}

// An oversized Content-Length is refused before the body is sent. A client that sends it anyway gets the reply too.
func TestOversizedContentLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimited(t)
		assert.Contains(t, l.expect(413, postHead("/entities/counter/e", 1<<20+1), atOnce), "http.max_body")
		l.expect(413, postHead("/routers/r", 1<<40), atOnce)

		c := l.dial(postHead("/entities/counter/e", 3<<20))
		status, _ := l.reply(c, atOnce)
		assert.Equal(t, 413, status)
		_, err := c.Write(make([]byte, 3<<20))
		assert.NoError(t, err)
	})
}

// A key in quotes is the same key as its content.
func TestQuotedIdempotencyKey(t *testing.T) {
	var got protocol.Command
	s := open(t, &httpapitest.Node{OnAsk: func(_ context.Context, m httpapi.Message) ([]byte, error) {
		got = m.Command
		return []byte("\x01true"), nil
	}})
	command := func(key string) protocol.Command {
		require.Equal(t, 200, send(s, "POST", "/entities/counter/e", "1", "Idempotency-Key", key).Code, key)
		return got
	}
	long := strings.Repeat("k", 255)
	for quoted, plain := range map[string]string{`"k1"`: `k1`, `"a\"b\\c"`: `a"b\c`, `"` + long + `"`: long} {
		assert.Equal(t, command(plain), command(quoted), quoted)
	}
	for malformed, other := range map[string]string{`"k`: `k`, `"`: `k`, `"a"b"`: `a"b`, `"a\b"`: `ab`, `"a\"`: `a\`} {
		assert.NotEqual(t, command(other), command(malformed), malformed)
	}
	assert.Equal(t, 400, send(s, "POST", "/entities/counter/e", "1", "Idempotency-Key", `""`).Code)
}
