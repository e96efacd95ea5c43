package conformance_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// networkNode answers clients and workers. A connection keeps the behaviour that the node had when it was opened.
type networkNode struct {
	behaviour atomic.Pointer[atomic.Value] // of new connections; it holds an interceptor
	served    atomic.Int32                 // commands and workers' calls
}

// interceptor reports whether it has answered a POST in place of the node.
type interceptor func(w http.ResponseWriter, r *http.Request) bool

func healthy(http.ResponseWriter, *http.Request) bool { return false }

func cutOff(w http.ResponseWriter, _ *http.Request) bool {
	refuse(w, "unavailable", http.StatusServiceUnavailable, "0")
	return true
}

func frozen(_ http.ResponseWriter, r *http.Request) bool {
	<-r.Context().Done()
	return true
}

func listenAt(t *testing.T, ip, port string) net.Listener {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func serveOn(t *testing.T, l net.Listener, intercept interceptor) *networkNode {
	n := &networkNode{}
	n.replace(intercept)
	s := &http.Server{
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, n, n.behaviour.Load())
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/json")
			ofWorker := strings.HasPrefix(r.URL.Path, "/workers/")
			switch intercept := r.Context().Value(n).(*atomic.Value).Load().(interceptor); {
			case r.Method == http.MethodGet && ofWorker:
				w.WriteHeader(http.StatusNoContent)
			case r.Method == http.MethodGet:
				fmt.Fprint(w, ownerless)
			case !intercept(w, r):
				n.served.Add(1)
				fmt.Fprint(w, `{"state":"up","revision":1,"shards":1,"lease_ms":10000,"run":[[0,1]]}`)
			}
		}),
	}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return n
}

// replace sets the behaviour of new connections.
func (n *networkNode) replace(intercept interceptor) {
	v := &atomic.Value{}
	v.Store(intercept)
	n.behaviour.Store(v)
}

// become sets the behaviour of the open connections too.
func (n *networkNode) become(intercept interceptor) { n.behaviour.Load().Store(intercept) }

// caller is a client or a worker. Its only address is a name, which at first leads to the listener.
type caller struct {
	t          *testing.T
	run        driver
	name, port string
	listener   net.Listener
	step       func() // makes it call, or lets it
}

func (c *caller) resolveTo(addresses string) { c.run("resolve", c.name+" "+addresses, patient) }

// reaches waits until a node has served several more calls, of which at most one was under way.
func (c *caller) reaches(n *networkNode, what string) {
	want := n.served.Load() + 3
	until(c.t, what, func(int) bool {
		c.step()
		return n.served.Load() >= want
	})
}

func eachCaller(t *testing.T, test func(t *testing.T, c *caller)) {
	t.Parallel()
	for role, op := range map[string]string{"client": "add", "worker": "work"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			eachDriver(t, func(t *testing.T, connect func(string) driver) {
				name := strings.ToLower(rand.Text()) + ".test"
				c := &caller{t: t, name: name, listener: listenAt(t, "127.0.0.1", "0")}
				_, c.port, _ = net.SplitHostPort(c.listener.Addr().String())
				c.run = connect(c.name + ":" + c.port)
				c.step = func() {
					c.run(op, "a", 1500*time.Millisecond)
					<-time.After(20 * time.Millisecond)
				}
				c.resolveTo("127.0.0.1")
				test(t, c)
			})
		})
	}
}

// A balancer sends new connections to a healthy node, and leaves the open ones alone.
func TestNetworkLeavesANodeThatIsCutOff(t *testing.T) {
	eachCaller(t, func(t *testing.T, c *caller) {
		n := serveOn(t, c.listener, healthy)
		c.reaches(n, "at first")
		n.become(cutOff)
		n.replace(healthy)
		c.reaches(n, "on a new connection")
	})
}

// The name has moved, and the proxy at its old address keeps the connections open.
func TestNetworkLeavesAProxyWithoutNodes(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusNotFound, http.StatusBadGateway} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			eachCaller(t, func(t *testing.T, c *caller) {
				old, moved := serveOn(t, c.listener, healthy), serveOn(t, listenAt(t, "127.0.0.2", c.port), healthy)
				c.reaches(old, "at first")
				c.resolveTo("127.0.0.2")
				old.become(func(w http.ResponseWriter, _ *http.Request) bool {
					http.Error(w, "no route", status)
					return true
				})
				c.reaches(moved, "at the new address")
			})
		})
	}
}

func TestNetworkOutlastsTheNameService(t *testing.T) {
	eachCaller(t, func(t *testing.T, c *caller) {
		closes := func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Connection", "close")
			return false
		}
		old, moved := serveOn(t, c.listener, closes), serveOn(t, listenAt(t, "127.0.0.2", c.port), closes)
		c.reaches(old, "at first")
		c.resolveTo("")
		c.reaches(old, "while lookups fail")
		c.resolveTo("127.0.0.2")
		c.reaches(moved, "once they work again")
		c.resolveTo("hang")
		c.reaches(moved, "while they hang")
	})
}

func TestNetworkTriesTheSecondAddress(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*testing.T, net.Listener){
		"refused": func(_ *testing.T, l net.Listener) { l.Close() },
		"silent":  dropConnections,
		"frozen":  func(t *testing.T, l net.Listener) { serveOn(t, l, frozen) },
		"cut off": func(t *testing.T, l net.Listener) { serveOn(t, l, cutOff) },
	} {
		t.Run(name, func(t *testing.T) {
			eachCaller(t, func(t *testing.T, c *caller) {
				spoil(t, listenAt(t, "127.0.0.2", c.port))
				c.resolveTo("127.0.0.2 127.0.0.1")
				c.reaches(serveOn(t, c.listener, healthy), "the second address")
			})
		})
	}
}

// dropConnections fills the backlog of a listener, so that it answers no further attempt to connect.
func dropConnections(t *testing.T, l net.Listener) {
	raw, err := l.(*net.TCPListener).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { require.NoError(t, syscall.Listen(int(fd), 0)) }))
	filler, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { filler.Close() })
}

func TestNetworkFollowsARotatedToken(t *testing.T) {
	eachCaller(t, func(t *testing.T, c *caller) {
		n := serveOn(t, c.listener, healthy)
		for _, token := range []string{"old", "new"} {
			n.become(func(w http.ResponseWriter, r *http.Request) bool {
				wrong := r.Header.Get("Authorization") != "Bearer "+token
				if wrong {
					refuse(w, "unauthorized", http.StatusUnauthorized, "")
				}
				return wrong
			})
			c.run("token", token+"\n", patient)
			c.reaches(n, "with the token "+token)
			for _, bad := range []string{"fail", "two\nlines"} {
				c.run("token", bad, patient)
				require.Equal(t, "unavailable", c.run("add", "a", 200*time.Millisecond))
			}
		}
	})
}
