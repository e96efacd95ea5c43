package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// pair is a cluster of the owner of the key "a" and a node whose server is down.
type pair struct {
	t                   *testing.T
	owner, relay, entry *Proxy
	key                 *key
	lease               fakeLease
	peers               []net.Listener
	activates           atomic.Bool   // an ask activates its key
	slow                atomic.Bool   // new connections to a server are slowConns
	starved             atomic.Bool   // new connections from other nodes are starvedConns
	drained             atomic.Bool   // the relay is draining
	moves               atomic.Uint32 // how far the shard map is ahead of epoch 1
	servers             map[*Proxy]*Server
}

func (c *pair) Ask(_ context.Context, _ sharding.TypeName, id string, _ []byte, _ protocol.Command) ([]byte, error) {
	if !c.activates.Load() {
		return nil, sharding.ErrUnavailable
	}
	activeKey(c.t, c.owner, id, &c.lease)
	return codecs.EncodeReply(sharding.FormatCodec, location{Owner: c.owner.cfg.Self, Epoch: 1})
}

func (c *pair) Locate(sharding.TypeName, string) *protocol.ShardRecord {
	epoch := sharding.Epoch(1 + c.moves.Load())
	return &protocol.ShardRecord{State: protocol.Homed, Owner: c.owner.cfg.Self, Epoch: epoch}
}

func (c *pair) Proxy() net.Listener {
	c.peers = append(c.peers, bubble.Listen(c.t, "127.0.0.1:0"))
	return peerListener{c.peers[len(c.peers)-1], &c.starved}
}

type peerListener struct {
	net.Listener
	starved *atomic.Bool
}

func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.starved.Load() {
		conn = starvedConn{conn}
	}
	return conn, err
}

// starvedConn is written by a goroutine that waits for a processor before it writes the last chunk of a response.
type starvedConn struct{ net.Conn }

func (c starvedConn) Write(b []byte) (int, error) {
	if string(b) == "0\r\n\r\n" {
		bubble.Sleep(time.Second)
	}
	return c.Conn.Write(b)
}

func (c *pair) DialProxy(context.Context, sharding.Member) (net.Conn, error) {
	return bubble.Dial(c.t, c.peers[0].Addr().String())
}

func (c *pair) start(name, url string) *Proxy {
	typ := config.DefaultType()
	typ.Name, typ.URL, typ.Proxy.Listen, typ.Proxy.Key = "doc", url, "127.0.0.1:0", "path:/docs/{key}"
	p, err := New(c.t.Context(), Config{
		Type: typ, Self: sharding.Member{Node: sharding.NodeID(name)}, Hosts: true, HandoffTimeout: 10 * time.Second,
		Network: bubble.Network(c.t, name), Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(c.t, err)
	dial := p.toServer.DialContext
	p.toServer.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if hop, ok := conn.(*hopConn); ok && c.slow.Load() {
			hop.Conn = slowConn{hop.Conn}
		}
		return conn, err
	}
	s := Serve(map[string]*Proxy{"doc": p}, Cluster{
		Shards: c, Peers: c, Silent: func() []sharding.Member { return nil },
		NoSuccessor:   func(sharding.TypeName) bool { return false },
		ServerAnswers: func(context.Context, sharding.Member, sharding.TypeName) (bool, error) { return false, nil },
		Members: func() []protocol.MemberRecord {
			return []protocol.MemberRecord{
				{Member: sharding.Member{Node: "owner"}, Hosts: []sharding.TypeName{"doc"}},
				{Member: sharding.Member{Node: "relay"}, Draining: c.drained.Load()},
			}
		},
	}, func(error) {})
	c.t.Cleanup(func() { s.Close(); p.Close() })
	if c.servers == nil {
		c.servers = map[*Proxy]*Server{}
	}
	c.servers[p] = s
	return p
}

// viaBoth runs a test with each node as the entry node.
func viaBoth(t *testing.T, server http.HandlerFunc, test func(*testing.T, *pair)) {
	for i, name := range []string{"owner", "relay"} {
		bubble.Run(t, name, func(t *testing.T) {
			c := &pair{t: t}
			c.owner = c.start("owner", bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/" {
					server(w, r)
				}
			})).URL)
			c.relay = c.start("relay", "http://127.0.0.1:1")
			c.entry, c.key = []*Proxy{c.owner, c.relay}[i], activeKey(t, c.owner, "a", &c.lease)
			defer bubble.Sleep(5 * time.Second) // closing connections linger
			test(t, c)
		})
	}
}

type client struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func (c *pair) dial() client {
	conn, err := bubble.Dial(c.t, c.entry.listener.Addr().String())
	require.NoError(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	require.NoError(c.t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	return client{conn, c.t, bufio.NewReader(conn)}
}

func (c *pair) send(line string, headers ...string) client {
	conn := c.dial()
	fmt.Fprint(conn, line, " HTTP/1.1\r\n", strings.Join(append(headers, "Host: app"), "\r\n"), "\r\n\r\n")
	return conn
}

// expect reads a response, and returns its body.
func (c client) expect(status int) string {
	c.t.Helper()
	res, err := http.ReadResponse(c.in, nil)
	require.NoError(c.t, err)
	defer res.Body.Close()
	require.Equal(c.t, status, res.StatusCode)
	body, err := io.ReadAll(res.Body)
	require.NoError(c.t, err)
	return string(body)
}

func (c *pair) upgrade() client {
	conn := c.send("GET /docs/a", "Connection: Upgrade", "Upgrade: websocket")
	conn.expect(http.StatusSwitchingProtocols)
	return conn
}

func (c *pair) expectNoClients(after time.Duration) {
	c.t.Helper()
	bubble.Sleep(after)
	assert.Zero(c.t, c.entry.Stats().Clients)
}

type halfCloser interface{ CloseWrite() error }

const switching = "101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket"

// raw is a server that writes the head of a response at once.
func raw(head string, then func(net.Conn)) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 ", head, "\r\n\r\n")
		then(conn)
	}
}

func discard(conn net.Conn) { io.Copy(io.Discard, conn) }

func TestClientHalfCloses(t *testing.T) {
	viaBoth(t, raw(switching, func(conn net.Conn) {
		got, _ := io.ReadAll(conn)
		fmt.Fprintf(conn, "%s, bye", got)
	}), func(t *testing.T, c *pair) {
		conn := c.upgrade()
		fmt.Fprint(conn, "abc")
		conn.Conn.(halfCloser).CloseWrite()
		got, _ := io.ReadAll(conn.in)
		assert.Equal(t, "abc, bye", string(got))
		c.expectNoClients(time.Second)
	})
}

func TestServerHalfCloses(t *testing.T) {
	viaBoth(t, raw(switching, func(conn net.Conn) {
		conn.(halfCloser).CloseWrite()
		discard(conn)
	}), func(t *testing.T, c *pair) {
		conn := c.upgrade()
		for range 5 {
			bubble.Sleep(time.Second)
			_, err := fmt.Fprint(conn, "ack")
			require.NoError(t, err, "a reset would discard what the client has yet to read")
		}
		c.expectNoClients(time.Minute)
	})
}

func TestEarlyResponse(t *testing.T) {
	viaBoth(t, raw("413 Too Large\r\nContent-Length: 0", discard), func(t *testing.T, c *pair) {
		eager := c.send("PUT /docs/a", "Content-Length: 20000000")
		_, err := eager.Write(make([]byte, 5000))
		require.NoError(t, err)
		bubble.Sleep(100 * time.Millisecond)
		_, err = eager.Write(make([]byte, 5<<20))
		assert.NoError(t, err)
		eager.expect(http.StatusRequestEntityTooLarge)
		c.send("PUT /docs/a", "Content-Length: 99999").expect(http.StatusRequestEntityTooLarge)
		c.expectNoClients(5 * time.Second)
	})
}

// resetConn fails the write of a body, shortly before the response can be read.
type resetConn struct{ net.Conn }

func (c resetConn) Write(b []byte) (int, error) {
	n, _ := c.Conn.Write(b)
	return n, syscall.EPIPE
}

func TestResponseOutranksAFailedWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(w http.ResponseWriter, _ *http.Request) {
			bubble.Sleep(time.Millisecond)
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		})
		p.toServer = newTransport(serverIdleTimeout, func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := p.cfg.Network.Dial(ctx, address)
			return resetConn{conn}, err
		})
		activeKey(t, p, "a", &fakeLease{})
		assert.Equal(t, http.StatusRequestEntityTooLarge, post(p, "a"))
		bubble.Sleep(time.Second)
	})
}

func TestServerAnswersExpect(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.RawQuery {
		case "refuse":
			raw("413 Too Large\r\nContent-Length: 0", discard)(w, r)
		case "ignore":
			bubble.Sleep(3 * time.Second)
		default:
			n, _ := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n, r.Header["Expect"], r.Header["Drover-Expect"])
		}
	}, func(t *testing.T, c *pair) {
		headers := []string{"Content-Length: 99999", "Expect: 100-continue"}
		c.send("PUT /docs/a?refuse", headers...).expect(http.StatusRequestEntityTooLarge)
		c.send("PUT /docs/a?ignore", headers...).expect(http.StatusContinue)
		conn := c.send("PUT /docs/a", headers...)
		conn.expect(http.StatusContinue)
		conn.Write(make([]byte, 99999))
		assert.Equal(t, "99999 [100-continue] []", conn.expect(http.StatusOK))
		conn = c.send("PUT /docs/a", headers[0])
		conn.Write(make([]byte, 99999))
		assert.Equal(t, "99999 [] []", conn.expect(http.StatusOK))
	})
}

func TestPathKeepsItsEscapes(t *testing.T) {
	show := func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RequestURI) }
	viaBoth(t, show, func(t *testing.T, c *pair) {
		got := c.send("GET /docs/a/%2F|%3b[;]#é\xff").expect(http.StatusOK)
		assert.Equal(t, "/docs/a/%2F%7C%3b[;]%23%C3%A9%FF", got)
		c.send("GET /docs/a%2Fb/x|").expect(http.StatusBadRequest)
	})
}

func TestParameterDoesNotHideTheReleasePath(t *testing.T) {
	viaBoth(t, func(http.ResponseWriter, *http.Request) {}, func(_ *testing.T, c *pair) {
		c.owner.ownPaths = [][]string{{"release"}}
		for _, path := range []string{"/release;x", "/release;%2Fx", "/;%2Fx/release", "/release%3B%5Cx"} {
			c.send("POST " + path).expect(http.StatusNotFound)
		}
		c.send("POST /release/x;%2F").expect(http.StatusOK)
	})
}

func TestMoveEndsAPausedUpload(t *testing.T) {
	read := func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) }
	viaBoth(t, read, func(_ *testing.T, c *pair) {
		conn := c.send("PUT /docs/a", "Content-Length: 99999")
		conn.Write(make([]byte, 5000))
		bubble.Sleep(time.Second)
		c.key.Stop(nil)
		conn.expect(http.StatusBadGateway)
		c.expectNoClients(5 * time.Second)
	})
}

func TestShutdownEndsAStreamThatIsNotRead(t *testing.T) {
	for _, head := range []string{switching, "200 OK\r\nContent-Type: text/event-stream"} {
		viaBoth(t, raw(head, func(conn net.Conn) {
			// ReverseProxy's first flush needs a sync.Mutex that a blocked write holds, which would stop the clock.
			bubble.Sleep(100 * time.Millisecond)
			conn.Write(make([]byte, 5<<20))
		}), func(_ *testing.T, c *pair) {
			c.send("GET /docs/a", "Connection: Upgrade", "Upgrade: websocket")
			bubble.Sleep(time.Second)
			c.entry.stopping.Store(true)
			c.expectNoClients(5 * time.Second)
		})
	}
}

func TestRequestWithoutAKeyFindsAServer(t *testing.T) {
	var aborted atomic.Int32
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/abort" {
			aborted.Add(1)
			panic(http.ErrAbortHandler)
		}
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n, r.Header[headerEpoch], r.Header[headerType])
	}, func(t *testing.T, c *pair) {
		for range 2 { // before and after the health check fails
			conn := c.send("PUT /login", "Content-Length: 99999")
			conn.Write(make([]byte, 99999))
			assert.Equal(t, "99999 [] []", conn.expect(http.StatusOK))
			c.send("GET /abort").expect(http.StatusBadGateway)
			assert.EqualValues(t, 1, aborted.Swap(0))
			bubble.Sleep(2 * time.Second)
		}
	})
}

func TestClosingWithoutALeaseIsLogged(t *testing.T) {
	viaBoth(t, raw(switching, discard), func(t *testing.T, c *pair) {
		c.upgrade()
		c.lease.expired.Store(true)
		bubble.Sleep(2 * leaseTimeout)
		first, _ := c.owner.warnings.Pass("proxied connections were closed")
		assert.False(t, first)
	})
}

// As a load balancer, nginx speaks HTTP/1.0 by default.
func TestUploadOfHTTP10WaitsForItsOwner(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	}, func(t *testing.T, c *pair) {
		c.activates.Store(true)
		conn := c.dial()
		fmt.Fprint(conn, "PUT /docs/new HTTP/1.0\r\nHost: app\r\nContent-Length: 20000\r\n\r\n")
		conn.Write(make([]byte, 20000))
		assert.Equal(t, "20000", conn.expect(http.StatusOK))
	})
}

// slowConn is written by a goroutine that a busy machine interrupts after each write.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (int, error) {
	defer bubble.Sleep(10 * time.Millisecond)
	return c.Conn.Write(b)
}

func TestUploadFollowsAPromptResponse(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Expect") != "" {
			w.WriteHeader(http.StatusContinue)
		}
		http.NewResponseController(w).EnableFullDuplex()
		w.(http.Flusher).Flush()
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	}, func(t *testing.T, c *pair) {
		c.slow.Store(true)
		bubble.Sleep(time.Millisecond) // between two health checks
		c.owner.toServer.CloseIdleConnections()
		conn := c.send("PUT /docs/a", "Content-Length: 20000")
		conn.Write(make([]byte, 20000))
		assert.Equal(t, "20000", conn.expect(http.StatusOK))
		conn = c.send("PUT /docs/a", "Content-Length: 20000", "Expect: 100-continue")
		conn.expect(http.StatusContinue)
		conn.Write(make([]byte, 20000))
		assert.Equal(t, "20000", conn.expect(http.StatusOK))
	})
}

func TestRequestWithoutAHostNamesNoNode(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }, func(t *testing.T, c *pair) {
		conn := c.dial()
		fmt.Fprint(conn, "GET /docs/a HTTP/1.0\r\n\r\n")
		assert.Equal(t, c.owner.server, conn.expect(http.StatusOK))
	})
}

// A client need not wait for 100 Continue, and a server that accepts the request need not send it.
func TestUploadFollowsASuccessWithoutContinue(t *testing.T) {
	viaBoth(t, raw("200 OK\r\nContent-Length: 5", func(conn net.Conn) {
		n, _ := io.CopyN(io.Discard, conn, 20000)
		fmt.Fprint(conn, n)
	}), func(t *testing.T, c *pair) {
		conn := c.send("PUT /docs/a", "Content-Length: 20000", "Expect: 100-continue")
		conn.Write(make([]byte, 20000))
		conn.expect(http.StatusContinue)
		assert.Equal(t, "20000", conn.expect(http.StatusOK))
	})
}

// Go 1.27 cannot write the head of a response while it waits for the body of a request with Expect.
func TestResponseDoesNotWaitForAPausedUpload(t *testing.T) {
	viaBoth(t, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			bubble.Sleep(time.Millisecond) // the nodes wait for the next line
			fmt.Fprint(w, lines.Text())
			w.(http.Flusher).Flush()
		}
		w.Header().Set(http.TrailerPrefix+"Lines", "2")
	}, func(t *testing.T, c *pair) {
		for _, expect := range [][]string{nil, {"Expect: 100-continue"}} {
			conn := c.send("POST /docs/a", append(expect, "Transfer-Encoding: chunked")...)
			if expect != nil {
				conn.expect(http.StatusContinue)
			}
			fmt.Fprint(conn, "4\r\none\n\r\n")
			res, err := http.ReadResponse(conn.in, nil)
			require.NoError(t, err)
			first, _ := io.ReadAll(io.LimitReader(res.Body, 3))
			require.Equal(t, "one", string(first))
			fmt.Fprint(conn, "4\r\ntwo\n\r\n0\r\n\r\n")
			rest, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			assert.Equal(t, "two", string(rest))
			assert.Equal(t, "2", res.Trailer.Get("Lines"))
			assert.True(t, res.Close)
		}
		c.expectNoClients(5 * time.Second)
	})
}

func TestEarlyResponseThatBreaksOffIsIncomplete(t *testing.T) {
	viaBoth(t, raw("200 OK\r\nTransfer-Encoding: chunked", func(conn net.Conn) {
		fmt.Fprint(conn, "3\r\none\r\n")
		bubble.Sleep(2 * time.Second)
	}), func(t *testing.T, c *pair) {
		conn := c.send("PUT /docs/a", "Content-Length: 20000", "Expect: 100-continue")
		conn.expect(http.StatusContinue)
		res, err := http.ReadResponse(conn.in, nil)
		require.NoError(t, err)
		got, err := io.ReadAll(res.Body)
		assert.Equal(t, "one", string(got))
		assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}
