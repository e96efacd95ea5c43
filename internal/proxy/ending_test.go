package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// These tests are about how requests and streams end: by a move, a shutdown, a timeout or a broken connection.

const (
	textFrame = "\x81\x02hi"
	close1012 = "\x88\x02\x03\xf4"
)

// rest reads until the node has closed the connection, which must not be reset.
func (c client) rest() string {
	c.t.Helper()
	got, err := io.ReadAll(c.in)
	require.NoError(c.t, err)
	return string(got)
}

func TestEndedSocketGetsACloseFrame(t *testing.T) {
	ends := map[string]func(*pair){
		"move":       func(c *pair) { c.key.Stop(nil) },
		"shutdown":   func(c *pair) { c.shutdown(time.Minute) },
		"lost lease": func(c *pair) { c.lease.expired.Store(true) },
		"new epoch": func(c *pair) {
			c.moves.Add(1)
			if c.entry == c.owner {
				c.key.remove()
			}
		},
	}
	for name, end := range ends {
		for _, frames := range []struct{ name, sent, added string }{
			{"between frames", textFrame, close1012},
			{"in a header", textFrame + "\x81", ""},
			{"in a payload", "\x81\x02h", ""},
			{"after a close frame", "\x88\x00", ""},
		} {
			t.Run(name+", "+frames.name, func(t *testing.T) {
				viaBoth(t, raw(switching, func(conn net.Conn) {
					io.WriteString(conn, frames.sent)
					discard(conn)
				}), func(t *testing.T, c *pair) {
					conn := c.upgrade()
					bubble.Sleep(time.Second)
					go end(c)
					assert.Equal(t, frames.sent+frames.added, conn.rest())
					_, err := conn.Write(make([]byte, 1<<20))
					assert.NoError(t, err, "the node discards what the client still sends")
					c.expectNoClients(time.Minute)
				})
			})
		}
	}
}

func TestServerThatClosesGetsNoCloseFrame(t *testing.T) {
	viaBoth(t, raw(switching, func(conn net.Conn) { io.WriteString(conn, textFrame) }), func(t *testing.T, c *pair) {
		assert.Equal(t, textFrame, c.upgrade().rest())
	})
}

func TestSocketPassesBytesThatCameWithTheHandshake(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 "+switching+"\r\n\r\nhello, ")
		io.Copy(conn, conn)
	}, func(t *testing.T, c *pair) {
		conn := c.dial()
		fmt.Fprint(conn, "GET /docs/a HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nyou")
		conn.expect(http.StatusSwitchingProtocols)
		conn.Conn.(halfCloser).CloseWrite()
		assert.Equal(t, "hello, you", conn.rest())
	})
}

// Only a real connection has a descriptor to wait for.
func TestSocketOverTCP(t *testing.T) {
	c := &pair{t: t}
	mux := http.NewServeMux()
	mux.Handle("/docs/", raw(switching, func(conn net.Conn) { io.Copy(conn, conn) }))
	server := bubble.Serve(t, mux)
	t.Cleanup(server.Close)
	c.owner = c.start("owner", server.URL)
	c.relay = c.start("relay", server.URL)
	c.entry, c.key = c.relay, activeKey(t, c.owner, "a", &c.lease)
	conn := c.upgrade()
	for _, size := range []int{0, 125, 10_000, 1 << 20} {
		sent := frame(0x82, bytes.Repeat([]byte("0123456789"), size)[:size], false)
		go conn.Write(sent)
		got := make([]byte, len(sent))
		_, err := io.ReadFull(conn.in, got)
		require.NoError(t, err)
		require.True(t, bytes.Equal(sent, got), size)
	}
	c.key.disconnect()
	assert.Equal(t, close1012, conn.rest())
}

func TestUpgradeThatWasNotRequestedIsRefused(t *testing.T) {
	other := "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c"
	viaBoth(t, raw(other, discard), func(t *testing.T, c *pair) {
		c.send("GET /docs/a").expect(http.StatusBadGateway)
		c.send("GET /docs/a", "Connection: Upgrade", "Upgrade: h2c").expect(http.StatusBadGateway)
		c.send("GET /docs/a", "Connection: Upgrade", "Upgrade: websocket").expect(http.StatusBadGateway)
		assert.Zero(t, c.owner.Stats().Server)
	})
}

// answerSlowly sends an event each second, for as many seconds as the query says.
func answerSlowly(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	var seconds int
	fmt.Sscan(r.URL.RawQuery, &seconds)
	for ; seconds > 0 && r.Context().Err() == nil; seconds-- {
		io.WriteString(w, ".")
		w.(http.Flusher).Flush()
		bubble.Sleep(time.Second)
	}
}

func TestStreamedAnswerToAPostFinishes(t *testing.T) {
	viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
		conn := c.send("POST /docs/a?4")
		time.AfterFunc(time.Second, func() { c.key.Stop(nil) })
		assert.Equal(t, "....", conn.expect(http.StatusOK))
	})
}

func (c *pair) shutdown(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	s := c.servers[c.entry]
	defer s.Close()
	s.BeginShutdown(time.Now())
	return s.Shutdown(ctx)
}

func TestShutdownWaitsForRequests(t *testing.T) {
	viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
		conn := c.send("POST /docs/a?8")
		bubble.Sleep(time.Second)
		assert.NoError(t, c.shutdown(time.Minute))
		assert.Equal(t, "........", conn.expect(http.StatusOK))
	})
	viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
		conn := c.send("POST /login?8") // the relay's server is down
		bubble.Sleep(time.Second)
		c.entry = c.owner
		assert.NoError(t, c.shutdown(time.Minute))
		assert.Equal(t, "........", conn.expect(http.StatusOK))
	})
	viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
		c.send("POST /docs/a?99")
		bubble.Sleep(time.Second)
		assert.ErrorIs(t, c.shutdown(3*time.Second), context.DeadlineExceeded)
	})
}

// net/http writes the last chunk of a response after its handler has returned.
func TestShutdownWaitsForTheEndOfARelayedResponse(t *testing.T) {
	viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
		c.starved.Store(true)
		conn := c.send("POST /login?3")
		bubble.Sleep(time.Second)
		c.entry = c.owner
		assert.NoError(t, c.shutdown(time.Minute))
		assert.Equal(t, "...", conn.expect(http.StatusOK))
	})
}

// A request that the node would have to cut off is not sent to its server, so that its client may retry.
func TestShutdownRefusesLateRequestsOfOtherNodes(t *testing.T) {
	for _, target := range []string{"/login", "/docs/a"} {
		viaBoth(t, answerSlowly, func(t *testing.T, c *pair) {
			c.owner.cfg.Type.Proxy.WaitFor, c.owner.cfg.Type.Proxy.MoveWait = config.WaitForStreams, time.Minute
			relayed, open := c.entry == c.relay, c.send("POST /login?3")
			bubble.Sleep(time.Second)
			c.entry = c.relay
			late := c.dial()
			require.NoError(t, late.SetDeadline(time.Now().Add(time.Minute)))
			time.AfterFunc(1500*time.Millisecond, func() {
				fmt.Fprint(late, "POST ", target, "?6 HTTP/1.1\r\nHost: app\r\n\r\n")
			})
			c.entry = c.owner
			assert.NoError(t, c.shutdown(time.Minute))
			assert.Equal(t, "...", open.expect(http.StatusOK))
			if relayed {
				late.expect(http.StatusServiceUnavailable)
			} else { // the node still waits for its own clients, and then for this request
				assert.Equal(t, "......", late.expect(http.StatusOK))
			}
		})
	}
}

// Shutdown closes idle connections, which fails a request that is on its way.
func TestKeepAliveEndsWhenTheShutdownBegins(t *testing.T) {
	slow := func(http.ResponseWriter, *http.Request) { bubble.Sleep(2 * time.Second) }
	viaBoth(t, slow, func(t *testing.T, c *pair) {
		closes := func(conn client) bool {
			res, err := http.ReadResponse(conn.in, nil)
			require.NoError(t, err)
			defer res.Body.Close()
			return res.Close
		}
		idle := c.send("GET /docs/a")
		assert.False(t, closes(idle))
		open := c.send("GET /docs/a")
		bubble.Sleep(time.Second)
		c.servers[c.entry].BeginShutdown(time.Now().Add(time.Minute))
		assert.True(t, closes(open))
		fmt.Fprint(idle, "GET /docs/a HTTP/1.1\r\nHost: app\r\n\r\n")
		assert.True(t, closes(idle))
		assert.True(t, closes(c.send("GET /docs/a%2Fb")), "the node's own answer")
	})
}

func TestShutdownWithoutADrainLetsKeepAliveEnd(t *testing.T) {
	viaBoth(t, func(http.ResponseWriter, *http.Request) {}, func(t *testing.T, c *pair) {
		busy, idle, began := c.send("GET /docs/a"), c.send("GET /docs/a"), time.Now()
		busy.expect(http.StatusOK)
		idle.expect(http.StatusOK)
		go c.shutdown(time.Minute)
		bubble.Sleep(500 * time.Millisecond)
		fmt.Fprint(busy, "POST /docs/a HTTP/1.1\r\nHost: app\r\n\r\n")
		busy.expect(http.StatusOK)
		assert.Empty(t, idle.rest())
		assert.InDelta(t, 1, time.Since(began).Seconds(), 0.1)
	})
}

func TestShutdownWaitsForStreams(t *testing.T) {
	for _, test := range []struct {
		name, waitFor           string
		moveWait, timeout, want time.Duration
		added                   string
	}{
		{"not at all", config.WaitForRequests, time.Minute, time.Minute, 0, close1012},
		{"until they end", config.WaitForStreams, time.Minute, time.Minute, 7 * time.Second, ""},
		{"for move_wait", config.WaitForKeys, 3 * time.Second, time.Minute, 3 * time.Second, close1012},
		{"for the time left", config.WaitForStreams, time.Minute, 6 * time.Second, 4 * time.Second, close1012},
	} {
		t.Run(test.name, func(t *testing.T) {
			viaBoth(t, raw(switching, func(conn net.Conn) {
				conn.SetDeadline(time.Now().Add(7 * time.Second))
				discard(conn)
			}), func(t *testing.T, c *pair) {
				c.entry.cfg.Type.Proxy.WaitFor, c.entry.cfg.Type.Proxy.MoveWait = test.waitFor, test.moveWait
				conn, began := c.upgrade(), time.Now()
				go func() {
					assert.Equal(t, test.added, conn.rest())
					conn.Close()
				}()
				assert.NoError(t, c.shutdown(test.timeout))
				assert.InDelta(t, test.want.Seconds(), time.Since(began).Seconds(), 0.5)
			})
		})
	}
}

func hang(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestRequestThatTimesOutGetsAStatus(t *testing.T) {
	viaBoth(t, hang, func(t *testing.T, c *pair) {
		c.entry.listener.idleTimeout = 3 * time.Second
		requests := []client{
			c.send("GET /docs/a"),
			c.send("GET /docs/a", "Connection: Upgrade", "Upgrade: websocket"),
			c.send("GET /docs/unavailable"),
			c.send("PUT /docs/a", "Content-Length: 5"),
			c.send("PUT /docs/a", "Content-Length: 99999"),
		}
		for _, conn := range requests {
			conn.expect(http.StatusGatewayTimeout)
			assert.Empty(t, conn.rest())
		}
		assert.Empty(t, c.dial().rest(), "a connection without a request is only closed")
		c.expectNoClients(5 * time.Second)
		assert.EqualValues(t, len(requests), c.entry.Stats().Requests["timeout"])
		assert.Zero(t, c.owner.Stats().Server)
	})
}

// net/http holds back the head of a response with a length until its buffer is full.
func TestResponseThatBreaksOffGetsAStatus(t *testing.T) {
	const head = "200 OK\r\nContent-Length: 9999"
	for _, test := range []struct {
		outcome string
		status  int
		then    func(net.Conn)
	}{
		{"timeout", http.StatusGatewayTimeout, discard},
		{"interrupted", http.StatusBadGateway, func(net.Conn) {}},
		{"moved", http.StatusBadGateway, discard},
	} {
		for _, sent := range []int{0, 5, 4000} {
			viaBoth(t, raw(head, func(conn net.Conn) {
				conn.Write(make([]byte, sent))
				test.then(conn)
			}), func(t *testing.T, c *pair) {
				if test.outcome == "moved" {
					time.AfterFunc(time.Second, func() { c.key.Stop(nil) })
				} else {
					c.entry.listener.idleTimeout = 3 * time.Second
				}
				c.send("GET /docs/a").expect(test.status)
				assert.EqualValues(t, 1, c.entry.Stats().Requests[test.outcome])
				assert.Zero(t, c.entry.Stats().Requests["answered"])
			})
		}
	}
	for _, test := range []struct {
		line, header string
		sent         int
	}{
		{"GET /docs/a", "Accept: */*", 4096},
		{"HEAD /docs/a", "Accept: */*", 0},
		{"PUT /docs/a", "Content-Length: 99999", 0},
	} {
		viaBoth(t, raw(head, func(conn net.Conn) {
			conn.Write(make([]byte, test.sent))
			discard(conn)
		}), func(t *testing.T, c *pair) {
			c.entry.listener.idleTimeout = 3 * time.Second
			status, _ := c.send(test.line, test.header).in.ReadString('\n')
			assert.Regexp(t, `^HTTP/1.1 (200|504)`, status, test.line)
		})
	}
}

func TestStreamThatBreaksOffAfterItsHeadGetsAStatus(t *testing.T) {
	for _, test := range []struct{ header, line, requestHeader string }{
		{"Transfer-Encoding: chunked", "GET /docs/a", "Accept: */*"},
		{"Content-Type: text/event-stream\r\nContent-Length: 99", "GET /docs/a", "Accept: */*"},
		{"Content-Length: 99", "PUT /docs/a", "Content-Length: 99999"},
	} {
		viaBoth(t, raw("200 OK\r\n"+test.header, func(net.Conn) {}), func(t *testing.T, c *pair) {
			for range 20 { // ReverseProxy flushes the head from a timer
				res, err := http.ReadResponse(c.send(test.line, test.requestHeader).in, nil)
				require.NoError(t, err, test.header)
				require.Equal(t, http.StatusOK, res.StatusCode)
				_, err = io.ReadAll(res.Body)
				require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			}
		})
	}
}

// HTTP/1.0 has no chunks, so an orderly close completes a body without a length. Only a real connection can be reset.
func TestHTTP10ClientNoticesAnIncompleteBody(t *testing.T) {
	for name, end := range map[string]func(*pair, net.Conn){
		"complete":      func(_ *pair, server net.Conn) { io.WriteString(server, "0\r\n\r\n") },
		"server closes": func(_ *pair, server net.Conn) { server.Close() },
		"move":          func(c *pair, _ net.Conn) { c.key.disconnect() },
		"node closes":   func(c *pair, _ net.Conn) { c.servers[c.entry].Close() },
	} {
		for method, length := range map[string]int{http.MethodGet: 0, http.MethodPut: 99999} {
			t.Run(name+", "+method, func(t *testing.T) {
				c, conns, mux := &pair{t: t}, make(chan net.Conn, 1), http.NewServeMux()
				mux.Handle("/docs/", raw("200 OK\r\nTransfer-Encoding: chunked", func(conn net.Conn) {
					io.WriteString(conn, "3\r\none\r\n")
					conns <- conn
					discard(conn)
				}))
				server := bubble.Serve(t, mux)
				t.Cleanup(server.Close)
				c.owner = c.start("owner", server.URL)
				c.relay = c.start("relay", server.URL)
				c.entry, c.key = c.owner, activeKey(t, c.owner, "a", &c.lease)
				conn := c.dial()
				fmt.Fprint(conn, method, " /docs/a HTTP/1.0\r\nContent-Length: ", length, "\r\n\r\n")
				res, err := http.ReadResponse(conn.in, nil)
				require.NoError(t, err)
				_, err = io.ReadFull(res.Body, make([]byte, len("one")))
				require.NoError(t, err)
				end(c, <-conns)
				_, err = io.ReadAll(res.Body)
				if name == "complete" {
					assert.NoError(t, err)
				} else {
					assert.ErrorIs(t, err, syscall.ECONNRESET)
				}
			})
		}
	}
}

func TestIdleSocketIsClosed(t *testing.T) {
	viaBoth(t, raw(switching, discard), func(t *testing.T, c *pair) {
		c.entry.listener.idleTimeout = 3 * time.Second
		conn, began := c.upgrade(), time.Now()
		bubble.Sleep(2 * time.Second)
		io.WriteString(conn, "ping")
		assert.Empty(t, conn.rest())
		assert.InDelta(t, 5, time.Since(began).Seconds(), 0.1)
		c.expectNoClients(time.Second)
		assert.Zero(t, c.owner.Stats().Server)
	})
}

func TestRequestThatAMoveCutsLogsNoWarning(t *testing.T) {
	viaBoth(t, hang, func(t *testing.T, c *pair) {
		conn := c.send("GET /docs/a")
		bubble.Sleep(time.Second)
		c.key.Stop(nil)
		conn.expect(http.StatusBadGateway)
		first, _ := c.entry.warnings.Pass("a proxied request has failed")
		assert.True(t, first)
		assert.EqualValues(t, 1, c.entry.Stats().Requests["moved"])
	})
}

func TestRetryGetHidesDroppedConnections(t *testing.T) {
	var used sync.Map
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		_, reused := used.LoadOrStore(r.RemoteAddr, true)
		if reused {
			panic(http.ErrAbortHandler)
		}
		bubble.Sleep(time.Millisecond)
		io.WriteString(w, r.Header.Get(headerEpoch))
	}, func(t *testing.T, c *pair) {
		used.Clear()
		c.owner.cfg.Type.Proxy.RetryGet = true
		for round := range 40 {
			var conns []client
			for range []int{9, 1}[round%2] { // so that a request finds several dropped connections
				conns = append(conns, c.send("GET /docs/a"))
			}
			for _, conn := range conns {
				require.Equal(t, "1", conn.expect(http.StatusOK))
			}
		}
	})
}

func TestOnlyAGetIsRepeatedAndOnlyOnce(t *testing.T) {
	var received atomic.Int32
	var onRequest atomic.Pointer[func()]
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "ok" {
			return
		}
		received.Add(1)
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, r.URL.RawQuery)
		(*onRequest.Load())()
		conn.Close()
	}, func(t *testing.T, c *pair) {
		onRequest.Store(new(func() {}))
		attempts := func(line string, body string) int {
			c.send("GET /docs/a?ok").expect(http.StatusOK) // net/http repeats requests on reused connections
			conn := c.send(line, fmt.Sprint("Content-Length: ", len(body)), "Idempotency-Key: 1")
			io.WriteString(conn, body)
			status, _ := conn.in.ReadString('\n')
			assert.True(t, strings.HasPrefix(status, "HTTP/1.1 502"), status)
			return int(received.Swap(0))
		}
		assert.Equal(t, 1, attempts("GET /docs/a", ""))
		c.owner.cfg.Type.Proxy.RetryGet, c.relay.cfg.Type.Proxy.RetryGet = true, true
		assert.Equal(t, 2, attempts("GET /docs/a", ""))
		assert.Equal(t, 2, attempts("HEAD /docs/a", ""))
		assert.Equal(t, 1, attempts("GET /docs/a", "body"))
		assert.Equal(t, 1, attempts("POST /docs/a", ""))
		assert.Equal(t, 1, attempts("GET /docs/a?HTTP/1.1", ""), "the response has begun")
		onRequest.Store(new(func() { c.lease.expired.Store(true) }))
		assert.Equal(t, 1, attempts("GET /docs/a", ""), "neither without the lease, nor under a later epoch")
	})
}

func TestDrainedNodeSparesItsServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &pair{t: t}
		start := func(name string) *Proxy {
			answer := func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, name) }
			return c.start(name, bubble.Serve(t, http.HandlerFunc(answer)).URL)
		}
		c.owner, c.relay = start("owner"), start("relay")
		c.entry = c.relay
		assert.Equal(t, "relay", c.send("GET /login").expect(http.StatusOK))
		c.drained.Store(true)
		assert.Equal(t, "owner", c.send("GET /login").expect(http.StatusOK))
		c.owner.stopping.Store(true)
		assert.Equal(t, "relay", c.send("GET /login").expect(http.StatusOK), "no other server can take it")
	})
}
