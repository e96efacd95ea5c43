package route

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/keyrule"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// pipes is a listener in memory.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }
func (p *pipes) Close() error   { p.once.Do(func() { close(p.done) }); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return pipeEnd{c}, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

type pipeEnd struct{ net.Conn }

func (pipeEnd) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// world is a router with its nodes, servers and clients, in virtual time.
type world struct {
	*testing.T
	router    *Router
	client    *http.Client
	listeners sync.Map // by address
	leave     context.CancelFunc
	ended     chan error
	polls     atomic.Int64
	broken    sync.Map // the handlers of nodes that do not follow the map

	mu      sync.Mutex
	views   []spec.RoutingView // each revision is whole
	changed chan struct{}
}

func testConfig(t testing.TB, nodes ...string) Config {
	rule, err := keyrule.Parse("path:/k/{key}")
	require.NoError(t, err)
	c := Config{
		Type: "cache", Key: rule, Logger: slog.New(slog.DiscardHandler),
		WaitTimeout: 30 * time.Second, IdleTimeout: time.Minute, ShutdownDelay: 7 * time.Second,
	}
	c.Nodes, err = endpoint.New(endpoint.Config{Addresses: nodes, Token: "secret"})
	require.NoError(t, err)
	return c
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, changed: make(chan struct{}), ended: make(chan error, 1)}
		w.client = &http.Client{Transport: &http.Transport{DialContext: w.dial}}
		c := testConfig(t, "n1:1", "n2:1")
		c.Nodes.HTTP = w.client
		w.serve("n1:1", w.node)
		w.serve("n2:1", w.node)
		w.router = New(c)
		w.router.connect = w.dial
		var leave context.Context
		leave, w.leave = context.WithCancel(t.Context())
		clients, status := w.listen("router:80"), w.listen("status:80")
		var running sync.WaitGroup
		running.Go(func() { w.ended <- w.router.Run(leave, t.Context(), clients, status) })
		t.Cleanup(func() {
			running.Wait()
			bubble.Sleep(time.Second) // net/http waits before it closes a connection with an unread request
		})
		test(w)
	})
}

func (w *world) listen(address string) *pipes {
	l := &pipes{conns: make(chan net.Conn), done: make(chan struct{})}
	w.listeners.Store(address, l)
	return l
}

func (w *world) dial(_ context.Context, _, address string) (net.Conn, error) {
	if l, found := w.listeners.Load(address); found {
		near, far := net.Pipe()
		select {
		case l.(*pipes).conns <- far:
			return near, nil
		case <-l.(*pipes).done:
		}
	}
	return nil, syscall.ECONNREFUSED
}

func (w *world) serve(address string, h http.HandlerFunc) *http.Server {
	s := &http.Server{Handler: h, ErrorLog: quiet}
	go s.Serve(w.listen(address))
	w.Cleanup(func() { s.Close() })
	return s
}

// echo starts a server that answers with its address and the request's body.
func (w *world) echo(address string) *http.Server {
	return w.serve(address, func(rw http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(rw, address, string(body))
	})
}

var workers = []spec.OwnerView{{Name: "a", Address: "a:1"}, {Name: "b", Address: "http://b:1"}, {Name: "c"}}

// Indexes into workers.
const nobody, onA, onB, withoutAddress = -1, 0, 1, 2

// own publishes a map with one numbered shard.
func (w *world) own(owner int) {
	w.publish(spec.MapChangesView{Shards: []spec.ShardOwnerView{{Owner: owner, Epoch: 4}}})
}

func (w *world) publish(c spec.MapChangesView) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.Addresses == nil {
		c.Addresses = []string{"a:1", "http://b:1", ""}
	}
	c.Since = uint64(len(w.views))
	w.views = append(w.views, spec.RoutingView{
		Shards: uint32(len(c.Shards)), Nodes: workers, Revision: c.Since + 1, Changes: &c,
	})
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *world) node(rw http.ResponseWriter, r *http.Request) {
	w.polls.Add(1)
	if h, found := w.broken.Load(r.Host); found {
		h.(http.HandlerFunc)(rw, r)
		return
	}
	after, _ := strconv.Atoi(r.FormValue("after"))
	timeout, _ := time.ParseDuration(r.FormValue("timeout"))
	for r.Header.Get("Authorization") == "Bearer secret" {
		w.mu.Lock()
		views, changed := w.views, w.changed
		w.mu.Unlock()
		if len(views) > after {
			json.NewEncoder(rw).Encode(views[after])
			return
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		case <-time.After(timeout):
			rw.WriteHeader(http.StatusNoContent)
			return
		}
	}
	rw.WriteHeader(http.StatusUnauthorized)
}

type answer struct {
	status int // 0: the request or its response broke off
	body   string
	took   time.Duration
}

// start sends a GET, or a POST if there is a body.
func (w *world) start(url string, body io.Reader, header ...string) chan answer {
	req, err := http.NewRequest(map[bool]string{true: "GET", false: "POST"}[body == nil], "http://"+url, body)
	require.NoError(w, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	done, began := make(chan answer, 1), time.Now()
	go func() {
		var a answer
		if res, err := w.client.Do(req); err == nil {
			if text, err := io.ReadAll(res.Body); err == nil {
				a.status, a.body = res.StatusCode, strings.TrimSpace(string(text))
			}
			res.Body.Close()
		}
		a.took = time.Since(began)
		done <- a
	}()
	return done
}

func (w *world) get(key string) answer { return <-w.start("router/k/"+key, nil) }

func named(shards ...spec.ShardOwnerView) spec.MapChangesView {
	for i := range shards {
		shards[i].Shard = sharding.ShardID(i)
	}
	return spec.MapChangesView{Named: true, Shards: shards}
}
