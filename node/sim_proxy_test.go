package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
)

const (
	simRoomType  = "room"
	simRoomCount = 6
	// The ports of a machine, for simAddress.
	proxyPort, serverPort = 3, 4
)

// simRooms is a proxy type, its servers and its clients. A server counts the edits of a room in memory, and saves them
// only when the room is released. These must hold through all faults:
//
//   - No client gets a reply that a server has produced after any server saw a later epoch of the room.
//   - Each epoch of a room reaches one server, and no edit arrives twice.
//   - With proxy.forget, no server edits a copy from before another server's edit, or forgets a current one.
type simRooms struct {
	s      *simulation
	client *http.Client
	mux    *http.ServeMux // further routes of all servers
	hosts  map[int]*memnet.Host
	nextID atomic.Int64
	// forgets says that the type has proxy.forget.
	forgets atomic.Bool

	mu    sync.Mutex
	rooms map[string]*simRoom
	seen  map[string]bool // the IDs of edits
}

type simRoom struct {
	newest   uint64
	servers  map[uint64]int // by epoch
	inMemory map[uint64]int // edits, by epoch
	copies   map[int]uint64 // by server: the epoch of the last edit that it has neither saved nor forgotten
	saved    int
	acked    int // edits that clients know of
}

// roomReply is a server's answer to an edit.
type roomReply struct {
	server, edits int
	epoch         uint64
	stale         bool
}

func newSimRooms(s *simulation) *simRooms {
	return &simRooms{
		s: s, client: &http.Client{Transport: bubble.Transport(s.net.Host(simClients))}, mux: http.NewServeMux(),
		hosts: map[int]*memnet.Host{}, rooms: map[string]*simRoom{}, seen: map[string]bool{},
	}
}

// configure adds the type to a machine, and starts its server.
func (r *simRooms) configure(machine int, c *Config) {
	t := NewType(simRoomType, config.EntityProxy)
	t.Shards, t.Strategy, t.URL = r.s.shards, c.Types[0].Strategy, "http://"+simAddress(machine, serverPort)
	t.Proxy.Listen, t.Proxy.Key, t.Proxy.Release = simAddress(machine, proxyPort), "path:/rooms/{key}", "/release"
	t.Proxy.ServerForgets = true // old copies are checked only with proxy.forget
	c.Types = append(c.Types, t)
	r.startServer(machine, c.Name)
}

// configureSessions is configure with proxy.forget. The seed chooses what moves wait for, and the wait is so short
// that the clients' reconnections extend it.
func (r *simRooms) configureSessions(machine int, c *Config) {
	r.configure(machine, c)
	r.forgets.Store(true)
	p := &c.Types[len(c.Types)-1].Proxy
	p.Forget = "/forget"
	p.WaitFor = []string{config.WaitForRequests, config.WaitForStreams, config.WaitForKeys}[r.s.seed%3]
	if p.WaitFor != config.WaitForRequests {
		p.MoveWait = 2 * time.Second
	}
}

func (r *simRooms) startServer(machine int, name string) {
	host := r.s.net.Host(name)
	l, err := host.Listen(r.s.ctx, simAddress(machine, serverPort))
	require.NoError(r.s.t, err)
	r.hosts[machine] = host
	mux := http.NewServeMux()
	mux.Handle("/", r.mux)
	mux.HandleFunc("POST /release", func(_ http.ResponseWriter, req *http.Request) { r.release(machine, req) })
	mux.HandleFunc("POST /forget", func(_ http.ResponseWriter, req *http.Request) { r.forget(machine, req) })
	mux.HandleFunc("GET /rooms/{key}", func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Upgrade") == "" {
			r.apply(w, machine, req, req.URL.RawQuery)
			return
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(r.s.ctx, func() { conn.Close() })()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		for lines := bufio.NewScanner(buffered); lines.Scan(); {
			r.apply(conn, machine, req, lines.Text())
		}
	})
	server := &http.Server{Handler: mux}
	r.s.t.Cleanup(func() { server.Close(); host.Kill() })
	go server.Serve(l)
}

func (r *simRooms) with(key string, f func(*simRoom)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.rooms[key] == nil {
		r.rooms[key] = &simRoom{servers: map[uint64]int{}, inMemory: map[uint64]int{}, copies: map[int]uint64{}}
	}
	f(r.rooms[key])
}

func keyAndEpoch(req *http.Request) (string, uint64) {
	epoch, _ := strconv.ParseUint(req.Header.Get("Drover-Epoch"), 10, 64)
	return req.Header.Get("Drover-Key"), epoch
}

func (r *simRooms) apply(w io.Writer, server int, req *http.Request, id string) {
	key, epoch := keyAndEpoch(req)
	var reply string
	var repeated, split, outdated bool
	r.with(key, func(room *simRoom) {
		other, known := room.servers[epoch]
		repeated, split = r.seen[id], known && other != server
		if last, has := room.copies[server]; has {
			for e, editor := range room.servers {
				outdated = outdated || editor != server && last < e && e < epoch
			}
		}
		room.copies[server] = max(room.copies[server], epoch)
		r.seen[id], room.servers[epoch], room.newest = true, server, max(room.newest, epoch)
		if room.inMemory[epoch] == 0 {
			room.inMemory[epoch] = room.saved
		}
		room.inMemory[epoch]++
		reply = fmt.Sprintln(server, room.inMemory[epoch], epoch, epoch < room.newest)
	})
	if repeated || split {
		r.s.failf("edit %s of room %s, epoch %d: repeated: %t, on two servers: %t", id, key, epoch, repeated, split)
	}
	if outdated && r.forgets.Load() {
		r.s.failf("edit %s of room %s, epoch %d: server %d has an old copy", id, key, epoch, server)
	}
	io.WriteString(w, reply)
}

func (r *simRooms) release(server int, req *http.Request) {
	bubble.Sleep(20 * time.Millisecond)
	key, epoch := keyAndEpoch(req)
	r.with(key, func(room *simRoom) {
		room.saved = max(room.saved, room.inMemory[epoch])
		delete(room.inMemory, epoch)
		delete(room.copies, server)
	})
}

func (r *simRooms) forget(server int, req *http.Request) {
	key, epoch := keyAndEpoch(req)
	if epoch == 0 { // the node only tries the path
		return
	}
	var last uint64
	r.with(key, func(room *simRoom) {
		last = room.copies[server]
		delete(room.copies, server)
	})
	if last >= epoch {
		r.s.failf("server %d forgets room %s under epoch %d, and loses edits of epoch %d", server, key, epoch, last)
	}
}

func proxyURL(via int, path string) string { return "http://" + simAddress(via, proxyPort) + path }

func (r *simRooms) readReply(key string, from io.Reader) (reply roomReply, err error) {
	if _, err := fmt.Fscanln(from, &reply.server, &reply.edits, &reply.epoch, &reply.stale); err != nil {
		return reply, err
	}
	if reply.stale {
		r.s.failf("a client of room %s was answered under a superseded epoch: %+v", key, reply)
	}
	r.with(key, func(room *simRoom) { room.acked++ })
	return reply, nil
}

// get uses a new connection, on which the client itself repeats nothing.
func (r *simRooms) get(ctx context.Context, via int, path string, header http.Header) (*http.Response, error) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, proxyURL(via, path), nil)
	req.Header, req.Close = header, header.Get("Upgrade") == ""
	return bubble.Transport(r.s.net.Host(simClients)).RoundTrip(req)
}

// edit is a GET, which HTTP libraries are the most willing to repeat.
func (r *simRooms) edit(ctx context.Context, via int, key string) (roomReply, error) {
	res, err := r.get(ctx, via, fmt.Sprint("/rooms/", key, "?", r.nextID.Add(1)), http.Header{})
	if err != nil {
		return roomReply{}, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return roomReply{}, errors.New(res.Status)
	}
	return r.readReply(key, res.Body)
}

// roomSocket is an upgraded connection, on which each line is an edit.
type roomSocket struct {
	io.ReadWriteCloser
	rooms *simRooms
	key   string
}

func (r *simRooms) connect(ctx context.Context, via int, key string) (*roomSocket, error) {
	res, err := r.get(ctx, via, "/rooms/"+key, http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { res.Body.Close() })
	if res.StatusCode != http.StatusSwitchingProtocols {
		return nil, errors.New(res.Status)
	}
	return &roomSocket{res.Body.(io.ReadWriteCloser), r, key}, nil
}

func (c *roomSocket) edit() (roomReply, error) {
	if _, err := fmt.Fprintln(c, c.rooms.nextID.Add(1)); err != nil {
		return roomReply{}, err
	}
	return c.rooms.readReply(c.key, c)
}

// start gives each room a client with a socket, and one with requests. Both choose any node.
func (r *simRooms) start(interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(r.s.ctx)
	var clients sync.WaitGroup
	for i := range 2 * simRoomCount {
		key, random, nodes := fmt.Sprint(i/2), rand.New(rand.NewPCG(r.s.seed, uint64(i))), len(r.s.machines)
		clients.Go(func() {
			for sleepIn(ctx, between(random, interval, 4*interval)) {
				if i%2 == 0 {
					r.visit(ctx, random.IntN(nodes), key, interval)
					continue
				}
				attempt, cancel := context.WithTimeout(ctx, 3*time.Second)
				r.edit(attempt, random.IntN(nodes), key)
				cancel()
			}
		})
	}
	return func() { cancel(); clients.Wait() }
}

func (r *simRooms) visit(ctx context.Context, via int, key string, interval time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := r.connect(ctx, via, key)
	for err == nil && sleepIn(ctx, interval) {
		_, err = c.edit()
	}
}

// awaitServed requires that each room takes an edit through a node.
func (r *simRooms) awaitServed(via int) {
	for key := range simRoomCount {
		r.s.await(fmt.Sprint("room ", key), harmlessBound, func(ctx context.Context) error {
			_, err := r.edit(ctx, via, fmt.Sprint(key))
			return err
		})
	}
}
