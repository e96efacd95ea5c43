package node

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

// startRooms starts three nodes whose only type is a proxy. change may be nil.
func startRooms(t *testing.T, change func(*Type)) (*simulation, *simRooms) {
	return startRoomsWith(t, func(_ int, c *Config) {
		c.Types = c.Types[len(c.Types)-1:]
		if change != nil {
			change(&c.Types[0])
		}
	})
}

// startRoomsWith gives configure a file whose last type is the proxy.
func startRoomsWith(t *testing.T, configure func(int, *Config)) (*simulation, *simRooms) {
	s := newSimulation(t, 1)
	r := newSimRooms(s)
	s.shards, s.single = 6, true
	s.configure = func(i int, c *Config) {
		r.configure(i, c)
		configure(i, c)
	}
	t.Cleanup(func() { s.abort(); s.stopCluster() })
	s.startCluster(3)
	s.sleep(10 * time.Second) // fast failover begins
	return s, r
}

func (r *simRooms) mustEdit(via int, key string) roomReply {
	r.s.t.Helper()
	reply, err := r.edit(r.s.ctx, via, key)
	require.NoError(r.s.t, err)
	return reply
}

func (r *simRooms) mustConnect(via int, key string) *roomSocket {
	r.s.t.Helper()
	c, err := r.connect(r.s.ctx, via, key)
	require.NoError(r.s.t, err)
	return c
}

func (r *simRooms) move(key string, to int) {
	m := r.s.machines[to]
	_, err := client.Call(r.s.ctx, m.api, spec.MoveShard, spec.PlaceRequest{
		Type: simRoomType, Shard: sharding.ShardOf(key, uint32(r.s.shards)), Node: sharding.NodeID(m.name),
	})
	assert.NoError(r.s.t, err)
}

// send writes a request as it is, and returns the response with its body.
func (r *simRooms) send(via int, line string, headers ...string) (*http.Response, string) {
	r.s.t.Helper()
	conn, err := r.s.net.Host(simClients).Dial(r.s.ctx, simAddress(via, proxyPort))
	require.NoError(r.s.t, err)
	defer conn.Close()
	fmt.Fprint(conn, line, " HTTP/1.1\r\n", strings.Join(append(headers, "Host: app.example"), "\r\n"), "\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(r.s.t, err)
	body, _ := io.ReadAll(res.Body)
	return res, string(body)
}

func (r *simRooms) status(via int, line string, headers ...string) int {
	r.s.t.Helper()
	res, _ := r.send(via, line, headers...)
	return res.StatusCode
}

// Each step runs through all nodes, so through the owner and through another one.
func TestProxySpeaksHTTP(t *testing.T) { bubble.Test(t, testProxySpeaksHTTP) }

func testProxySpeaksHTTP(t *testing.T) {
	s, r := startRooms(t, nil)
	received, cancelled := make(chan *http.Request, 1), make(chan struct{}, 1)
	var aborted atomic.Int32
	show := func(w http.ResponseWriter, req *http.Request) {
		received <- req.Clone(s.ctx)
		w.Header().Set("Drover-Failure", "unavailable") // a server cannot cause a retry
		w.Header()["Content-Type"] = nil
		fmt.Fprint(w, "<html>")
	}
	r.mux.HandleFunc("/show", show)
	r.mux.HandleFunc("/rooms/{key}/show", show)
	r.mux.HandleFunc("/rooms/{key}/abort", func(http.ResponseWriter, *http.Request) {
		aborted.Add(1)
		panic(http.ErrAbortHandler)
	})
	r.mux.HandleFunc("/rooms/{key}/echo", func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		w.Write(body)
	})
	r.mux.HandleFunc("/rooms/{key}/events", func(w http.ResponseWriter, req *http.Request) {
		http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Content-Type", "text/event-stream")
		for lines := bufio.NewScanner(req.Body); lines.Scan(); w.(http.Flusher).Flush() {
			fmt.Fprintln(w, lines.Text())
		}
		<-req.Context().Done()
		cancelled <- struct{}{}
	})
	for via := range 3 {
		res, _ := r.send(via, "GET /rooms/%61%20b/show?x=1;y", "Drover-Epoch: 99", "Drover_Key: other", "Hop: 1",
			"Connection: Hop, Drover-Key, Upgrade", "Upgrade: h2c", "X-Forwarded-For: 192.0.2.1",
			"X-Forwarded-Proto: https")
		require.Equal(t, http.StatusOK, res.StatusCode)
		assert.Len(t, res.Header, 2, "only the date and the length")
		first := <-received
		assert.Equal(t, "app.example/rooms/%61%20b/show?x=1;y", first.Host+first.RequestURI)
		assert.Equal(t, http.Header{
			"Drover-Key": {"a%20b"}, "Drover-Epoch": {fmt.Sprint(r.mustEdit(via, "a%20b").epoch)},
			"X-Forwarded-For": {"192.0.2.1, 127.0.0.1"}, "X-Forwarded-Host": {"app.example"},
			"X-Forwarded-Proto": {"https"},
		}, first.Header)
		r.send(via, "GET http://elsewhere.example/rooms/a%20b/show")
		assert.Equal(t, first.RemoteAddr, (<-received).RemoteAddr, "the same connection to the same server")

		res, body := r.send(via, "GET /rooms/a%20b/abort")
		assert.Equal(t, http.StatusBadGateway, res.StatusCode)
		assert.NotContains(t, body, "127.0.0.1")
		assert.EqualValues(t, 1, aborted.Swap(0), "a GET on a reused connection is not repeated")

		r.send(via, "GET /show", "Drover-Key: a")
		assert.NotContains(t, (<-received).Header, "Drover-Key")
		assert.Equal(t, http.StatusNotFound, r.status(via, "POST /Release/"))
		assert.Equal(t, http.StatusNotFound, r.status(via, "POST /release"))
		assert.Equal(t, http.StatusNotFound, r.status(via, "GET /metrics"))
		assert.Equal(t, http.StatusBadRequest, r.status(via, "GET /rooms/a/../b"))
		assert.Equal(t, http.StatusBadRequest, r.status(via, "CONNECT elsewhere.example:80"))
		assert.Equal(t, http.StatusRequestHeaderFieldsTooLarge,
			r.status(via, "GET /show", "Cookie: "+strings.Repeat("x", 40<<10)))

		for i := range 12 { // each key is new, so its owner refuses the first attempt
			want := strings.Repeat("0123456789", []int{10, 10_000}[i%2])
			res, err := r.client.Post(proxyURL(via, fmt.Sprint("/rooms/", 100*via+i, "/echo")), "",
				strings.NewReader(want))
			require.NoError(t, err)
			got, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.True(t, want == string(got), "%s: %.100s", res.Status, got)
		}

		upload, feed := io.Pipe()
		go fmt.Fprintln(feed, 0)
		res, err := r.client.Post(proxyURL(via, "/rooms/a/events"), "", upload)
		require.NoError(t, err)
		for want := range 3 { // neither direction is buffered
			var got int
			_, err := fmt.Fscanln(res.Body, &got)
			require.NoError(t, err)
			require.Equal(t, want, got)
			fmt.Fprintln(feed, want+1)
		}
		feed.Close()
		s.sleep(time.Second)
		res.Body.Close()
		s.sleep(time.Second)
		require.Len(t, cancelled, 1)
		<-cancelled
	}
	_, err := s.machines[0].process.Load().AskEntity(s.ctx, simRoomType, "a", []byte("\x01{\"get\":true}"))
	assert.ErrorIs(t, err, sharding.ErrBadMessage)
	assert.ErrorContains(t, err, "proxy.listen")
}

func TestProxyMove(t *testing.T) { bubble.Test(t, testProxyMove) }

func testProxyMove(t *testing.T) {
	s, r := startRooms(t, func(t *Type) { t.Proxy.Release, t.Proxy.ReleaseAfter = "", time.Second })
	r.mux.HandleFunc("/rooms/{key}/slow", func(http.ResponseWriter, *http.Request) { bubble.Sleep(3 * time.Second) })
	var sockets []*roomSocket
	for key := range 30 {
		sockets = append(sockets, r.mustConnect(key%3, fmt.Sprint(key)))
	}
	before, began := r.mustEdit(0, "0"), time.Now()
	next := (before.server + 1) % 3
	var others sync.WaitGroup
	others.Go(func() { assert.Equal(t, http.StatusOK, r.status(next, "GET /rooms/0/slow"), "a request finishes") })
	s.sleep(100 * time.Millisecond)
	others.Go(func() { r.move("0", next) })
	s.sleep(time.Second)
	after := r.mustEdit(before.server, "0")
	assert.InDelta(t, 4.25, time.Since(began).Seconds(), 0.25, "a new one waits for it, and for release_after")
	assert.Equal(t, next, after.server)
	assert.Greater(t, after.epoch, before.epoch)
	others.Wait()
	for _, c := range sockets {
		_, err := c.edit()
		assert.Equal(t, sharding.ShardOf(c.key, 6) == sharding.ShardOf("0", 6), err != nil, "room %s: %v", c.key, err)
	}
}

func TestProxyLosesNothingInPlannedChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, nil)
		const idleKeys = 200 // of which each blocks a worker while it is released
		for key := range idleKeys {
			r.mustEdit(0, fmt.Sprint(key))
		}
		stop := r.start(200 * time.Millisecond)
		defer stop()
		changes := []func(*simMachine) func(){s.move, s.reshard, s.restart, s.restart, s.restart, s.drain}
		for i, change := range changes {
			change(s.machines[i%3])()
			s.sleep(10 * time.Second)
		}
		stop()
		shards, _ := s.machines[0].process.Load().NumShards(simRoomType)
		require.EqualValues(t, 12, shards)
		for key := range idleKeys {
			reply := r.mustEdit(0, fmt.Sprint(key))
			assert.NotEqual(t, 2, reply.server, "it is drained")
			r.with(fmt.Sprint(key), func(room *simRoom) { require.GreaterOrEqual(t, reply.edits, room.acked, key) })
		}
	})
}

func TestProxyStreamPassesThroughAStoppingNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, func(t *Type) {
			t.Proxy.WaitFor, t.Proxy.MoveWait = config.WaitForStreams, 12*time.Second
		})
		via := (r.mustEdit(0, "0").server + 1) % 3
		socket, entry := r.mustConnect(via, "0"), s.machines[via].process.Load()
		defer s.machines[via].terminate()()
		s.sleep(11 * time.Second)
		assert.False(t, entry.admin.Ready().Ready)
		_, err := socket.edit()
		assert.NoError(t, err)
		s.sleep(2 * time.Second)
		_, err = socket.edit()
		assert.Error(t, err, "move_wait has passed")
	})
}

// The owner is a follower, so no election is needed.
func TestProxyFailover(t *testing.T) {
	type inject func(r *simRooms, owner, leader int) (heal func())
	ofNode := func(name string) inject {
		faults, _ := selectFaults(name)
		return func(r *simRooms, owner, _ int) func() { return faults[0].inject(r.s, r.s.machines[owner]) }
	}
	for _, c := range []struct {
		name   string
		bound  time.Duration
		inject inject
	}{
		{"kill", time.Second, ofNode("kill")},
		{"pause", 3 * time.Second, ofNode("pause")},
		{"isolate", 3 * time.Second, ofNode("isolate")},
		{"cut link", 10 * time.Second, func(r *simRooms, owner, leader int) func() {
			return r.s.setLinks(memnet.Link{Down: true}, linkOf(r.s.machines[owner], r.s.machines[leader]))
		}},
		{"server killed", 6 * time.Second, func(r *simRooms, owner, _ int) func() {
			r.hosts[owner].Kill()
			return func() { r.startServer(owner, r.s.machines[owner].name) }
		}},
		// Two checks time out (5 s), the leader confirms that (4 s), the keys stop (1 s), and the client retries.
		{"server paused", 11 * time.Second, func(r *simRooms, owner, _ int) func() {
			r.hosts[owner].Pause(true)
			return func() { r.hosts[owner].Pause(false) }
		}},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			s, r := startRooms(t, nil)
			leader := slices.IndexFunc(s.machines, (*simMachine).leads)
			owner := (leader + 1) % 3
			if r.mustEdit(leader, "0").server != owner {
				r.move("0", owner)
			}
			defer r.start(300 * time.Millisecond)()
			s.sleep(2 * time.Second)
			go r.visit(s.ctx, owner, "0", 10*time.Millisecond)
			var closed [3]atomic.Bool
			for via := range closed {
				idle := r.mustConnect(via, "0")
				go func() { io.Copy(io.Discard, idle); closed[via].Store(true) }()
			}
			heal, began := c.inject(r, owner, leader), time.Now()
			s.sleep(10 * time.Millisecond)
			// Either end of a cut link may be marked as unhealthy. If that is the entry node, the key stays, and the
			// load balancer takes the third node.
			entry := leader
			s.await("failover", c.bound, func(ctx context.Context) error {
				if c.name == "cut link" {
					if isUnhealthy(s.machines[leader]) {
						entry = (leader + 2) % 3
					}
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, time.Second)
					defer cancel()
				}
				_, err := r.edit(ctx, entry, "0")
				return err
			})
			t.Log("served after", time.Since(began))
			s.sleep(2 * time.Second)
			for via := range closed {
				stays := via == owner && c.name == "pause" || entry != leader && via != leader
				assert.True(t, closed[via].Load() || stays, "idle socket through %d", via)
			}
			heal()
			s.sleep(5 * time.Second)
			r.awaitServed(owner)
		})
	}
}

func TestProxyFollowsRequire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, r := startRoomsWith(t, func(i int, c *Config) {
			c.Types = c.Types[len(c.Types)-1:]
			c.Zone, c.Types[0].Require = fmt.Sprint("z", i), "zone=z1"
		})
		for key := range 30 {
			assert.Equal(t, 1, r.mustEdit(key%3, fmt.Sprint(key)).server)
		}
	})
}

// A key follows its leading shard, unless that node's server is down.
func TestProxyFollowsAnotherType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRoomsWith(t, func(_ int, c *Config) {
			room, lobby := c.Types[len(c.Types)-1], NewType("lobby", "counter")
			lobby.Persistence = "memory"
			lobby.Shards, lobby.Strategy, lobby.Place = room.Shards, room.Strategy, config.PlaceEager
			room.ColocateWith = lobby.Name
			c.Types = []Type{lobby, room}
		})
		next := (r.mustEdit(0, "0").server + 1) % 3
		m := s.machines[next]
		_, err := client.Call(s.ctx, m.api, spec.PinShard, spec.PlaceRequest{
			Type: "lobby", Shard: sharding.ShardOf("0", 6), Node: sharding.NodeID(m.name),
		})
		require.NoError(t, err)
		s.sleep(10 * time.Second)
		reply := r.mustEdit(0, "0")
		assert.Equal(t, next, reply.server)
		assert.Equal(t, 2, reply.edits, "the key was released")

		r.hosts[next].Kill()
		s.sleep(time.Second)
		reply = r.mustEdit(0, "0")
		assert.Equal(t, http.StatusNotFound, r.status(next, "GET /metrics"), "another server answers without a key")
		s.sleep(30 * time.Second)
		assert.Equal(t, reply.epoch, r.mustEdit(0, "0").epoch, "it does not return to the failed server")
	})
}

func TestProxyLimits(t *testing.T) { bubble.Test(t, testProxyLimits) }

func testProxyLimits(t *testing.T) {
	s, r := startRooms(t, func(t *Type) {
		t.Shards, t.MaxEntities, t.IdleTimeout = 1, 10, time.Second
		t.Proxy.MaxConnections, t.Proxy.IdleTimeout = 4, 30*time.Second
	})
	owner := r.mustEdit(0, "held").server
	via := (owner + 1) % 3
	held := r.mustConnect(via, "held")
	inMemory := func() (n int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, room := range r.rooms {
			n += len(room.inMemory)
		}
		return n
	}
	statuses := map[int]int{}
	for key := range 200 {
		statuses[r.status(via, fmt.Sprint("GET /rooms/", key, "?flood", key))]++
		require.LessOrEqual(t, inMemory(), 10)
		s.sleep(10 * time.Millisecond)
	}
	assert.Greater(t, statuses[http.StatusOK], 10, "unused keys make room")
	assert.Equal(t, 200-statuses[http.StatusOK], statuses[http.StatusServiceUnavailable])
	s.sleep(20 * time.Second)
	assert.Equal(t, 1, inMemory(), "idle keys are released, unless they have a connection")

	for range 3 {
		r.mustConnect(via, "held")
	}
	assert.Equal(t, http.StatusServiceUnavailable, r.status(via, "GET /"), "the listener is full")
	assert.Equal(t, http.StatusServiceUnavailable, r.status(owner, "GET /rooms/held"), "the server is full")
	for range 2 {
		_, err := held.edit()
		require.NoError(t, err)
		s.sleep(20 * time.Second)
	}
	res, err := r.client.Get("http://" + s.machines[via].cfg.HTTP.Address + "/metrics")
	require.NoError(t, err)
	metrics, _ := io.ReadAll(res.Body)
	assert.Contains(t, string(metrics), `drover_proxy_connections{side="client",type="room"} 1`, "idle ones close")
	assert.Contains(t, string(metrics), `drover_proxy_requests_total{outcome="max_connections",type="room"} 1`)
	assert.Contains(t, string(metrics), `drover_proxy_failed_releases_total{type="room"} 0`)

	for range 500 {
		held.edit()
		s.sleep(10 * time.Millisecond)
	}
	hottest, err := client.Call(s.ctx, s.machines[via].api, spec.Hottest, spec.NodeRequest{})
	require.NoError(t, err)
	require.Len(t, hottest.Entities, 1)
	assert.Greater(t, hottest.Entities[0].Rate, 20.0, "writes to a socket are the load of its key")
	load, err := client.Call(s.ctx, s.machines[via].api, spec.Load, spec.LoadQuery{})
	require.NoError(t, err)
	assert.EqualValues(t, 1, load.Nodes[owner].Connections)
}

func TestTypeIsAProxyOnAllNodesOrNone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c, room := f.config("a"), NewType(simRoomType, "proxy")
		room.URL = bubble.Serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).URL
		room.Strategy, room.Proxy.Listen, room.Proxy.Key = c.Types[0].Strategy, simAddress(0, proxyPort), "query:id"
		room.Proxy.ServerForgets = true
		c.Types = append(c.Types, room)
		m := f.start(c)
		f.settled()
		res, err := bubble.Client(t).Get(proxyURL(0, "/?id=1"))
		require.NoError(t, err)
		res.Body.Close()
		assert.Equal(t, http.StatusOK, res.StatusCode)
		assert.Empty(t, m.proxyWarnings())

		other := f.config("b")
		other.Types[0].Name, other.Types[0].Shards = simRoomType, room.Shards
		b := f.start(other)
		f.awaitEnd(b)
		assert.Equal(t, "persistence", errorAs[*RefusedError](t, b.err).Code)
	})
}

type leaseKeeper struct{}

func (leaseKeeper) Receive(sharding.Context, int) (int, error) { return 0, nil }

func TestLeaseEndsBeforeTheContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var lease sharding.Lease
		var done <-chan struct{}
		f.more = []sharding.Kind{sharding.NewKind("keeper", func(ctx sharding.Context) sharding.Entity[int, int] {
			lease, done = sharding.LeaseOf(ctx), ctx.Done()
			return leaseKeeper{}
		}, sharding.Options[int, int]{})}
		start := func(role string) *member {
			c := f.config(role)
			c.Roles, c.Types[0].Entity = []string{role}, "keeper"
			return f.start(c)
		}
		leader, owner := start("coordinator"), start("compute")
		f.settled()
		require.NoError(t, owner.StartEntity(t.Context(), "ledger", "x"))
		require.NoError(t, lease.Wait(t.Context()))

		owner.faults.Partition(transport.Where{Peer: leader.self.Node})
		require.Eventually(t, func() bool { return !lease.Held() }, patience, poll)
		assert.False(t, isClosed(done), "a suspension does not cancel the context")
		bubble.Sleep(10 * time.Second)
		owner.faults.Heal()
		assert.ErrorIs(t, lease.Wait(t.Context()), sharding.ErrUnavailable)
	})
}

// isUnhealthy reports whether a condition makes the node fail its load balancer's check.
func isUnhealthy(m *simMachine) bool {
	ready := m.process.Load().admin.Ready()
	return !ready.Ready && strings.Contains(fmt.Sprint(ready.Conditions), "this node is unhealthy")
}
