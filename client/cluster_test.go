package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
)

// cluster plays nodes over pipes, in a synctest bubble. It has a type "t" with one shard. A host's name says how it
// takes connections: "dead" refuses them and "void" never answers, unless they are revived.
type cluster struct {
	*client.Client
	server http.Server
	conns  chan net.Conn

	mu       sync.Mutex
	shardMap string
	handle   func(w http.ResponseWriter, r *http.Request, body string)
	stream   http.HandlerFunc // nil: the nodes take no streamed batches
	revived  bool
	log      []string // of requests to entities: the host, and "!" if it was direct
	keys     []string
}

// inCluster runs a test with a client whose only address is "seed", unless change says otherwise.
func inCluster(t *testing.T, change func(*client.Config), test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{conns: make(chan net.Conn), shardMap: mapOf("a", 5, true)}
		c.server.Handler = c
		go c.server.Serve(listener{c.conns})
		transport := &http.Transport{DialContext: c.dial}
		config := client.Config{Addresses: []string{"seed:1"}, HTTPClient: &http.Client{Transport: transport}}
		if change != nil {
			change(&config)
		}
		var err error
		c.Client, err = client.New(config)
		require.NoError(t, err)
		defer func() {
			c.Close()
			advance(2 * time.Minute) // for dials that hang
			transport.CloseIdleConnections()
			c.server.Close()
		}()
		test(t, c)
	})
}

// advance lets the bubble's time pass.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func mapOf(owner string, epoch int, durable bool) string {
	return fmt.Sprintf(
		`{"cluster":"one","shards":1,"nodes":[{"http":"%s:1"}],"owners":[0],"epochs":[%d],"durable":%t}`,
		owner, epoch, durable)
}

type listener struct{ conns chan net.Conn }

func (l listener) Addr() net.Addr { return &net.TCPAddr{} }
func (l listener) Close() error   { close(l.conns); return nil }
func (l listener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (c *cluster) dial(_ context.Context, _, address string) (net.Conn, error) {
	c.mu.Lock()
	revived := c.revived
	c.mu.Unlock()
	switch {
	case revived:
	case address == "void:1":
		<-time.After(time.Minute)
		fallthrough
	case address == "dead:1":
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	c.conns <- far
	return near, nil
}

func (c *cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if c.stream != nil {
		if w.Header().Set("Drover-Stream", "true"); strings.HasPrefix(r.URL.Path, "/batches/") {
			c.stream(w, r)
			return
		}
	}
	body, _ := io.ReadAll(r.Body)
	r.Host = strings.TrimSuffix(r.Host, ":1")
	c.mu.Lock()
	handle, shardMap, toEntity := c.handle, c.shardMap, strings.HasPrefix(r.URL.Path, "/entities/")
	if toEntity {
		c.log = append(c.log, r.Host+strings.Repeat("!", len(r.Header.Values("Drover-Route"))))
		c.keys = append(c.keys, r.Header.Get("Drover-Command-Id"))
	}
	c.mu.Unlock()
	if toEntity {
		handle(w, r, string(body))
	} else {
		io.WriteString(w, shardMap)
	}
}

func (c *cluster) set(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// script answers requests one after the other, and repeats its last answer. See answer.
func (c *cluster) script(answers ...string) {
	c.set(func() {
		c.log, c.keys = nil, nil
		c.handle = func(w http.ResponseWriter, r *http.Request, _ string) {
			answer(w, r, answers[min(len(c.requests()), len(answers))-1])
		}
	})
}

func (c *cluster) requests() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.log)
}

var statuses = map[string]int{
	"bad-message": 400, "unauthorized": 401, "unknown-type": 404, "too-large": 413, "moved": 421, "ask": 421,
	"not-found": 404, "entity-error": 422, "internal": 500, "unavailable": 503, "unknown-outcome": 504,
}

// problemOf turns "KIND" or "KIND HOST EPOCH" into a problem.
func problemOf(text string) (status int, body string) {
	f := append(strings.Fields(text), "none", "0")
	return statuses[f[0]], fmt.Sprintf(
		`{"type":"urn:drover:problem:%s","status":%d,"detail":"why","code":"no","shard":0,"http":"%s:1","epoch":%s}`,
		f[0], statuses[f[0]], f[1], f[2])
}

func answer(w http.ResponseWriter, r *http.Request, how string) {
	switch {
	case how == "ok":
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, "1\n")
	case how == "accepted":
		w.WriteHeader(202)
	case how == "hang":
		<-r.Context().Done()
	case how == "break":
		panic(http.ErrAbortHandler)
	case how == "proxy":
		w.WriteHeader(503)
	case how == "foreign":
		http.NotFound(w, r)
	case how == "failed":
		w.WriteHeader(422)
		io.WriteString(w, `{"type":"urn:drover:problem:entity-error","detail":"boom"}`)
	case how[0] == '{':
		io.WriteString(w, how)
	case strings.Contains(how, "\n\n"):
		w.Header().Set("Content-Type", "text/event-stream")
		events, hangs := strings.CutSuffix(how, "hang")
		if io.WriteString(w, events); hangs {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	default:
		status, body := problemOf(how)
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func (c *cluster) call(ctx context.Context) error { return c.Call(ctx, "t", "x", 1, nil) }
