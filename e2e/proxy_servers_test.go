//go:build linux

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"golang.org/x/net/websocket"
)

// roomServers are the servers behind a proxy type. They save a room only when it is released and use no fencing, so an
// acknowledged write survives a move only if Drover releases the room before the next server loads it.
type roomServers struct {
	t *testing.T

	mu     sync.Mutex
	saved  map[string][]string // the shared storage: the writes of each key
	latest map[string]*proxiedRoom
	moves  int
}

// proxiedRoom is a key in the memory of one server.
type proxiedRoom struct {
	server   string
	epoch    uint64
	writes   []string
	released bool
}

func newRoomServers(t *testing.T) *roomServers {
	return &roomServers{t: t, saved: map[string][]string{}, latest: map[string]*proxiedRoom{}}
}

// start starts a server and returns its URL.
func (s *roomServers) start(name string) string {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /release", func(_ http.ResponseWriter, r *http.Request) {
		s.release(name, r.Header.Get("Drover-Key"))
	})
	mux.HandleFunc("POST /rooms/{key}/{write}", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, s.apply(s.load(name, r), r.PathValue("write")))
	})
	mux.HandleFunc("GET /rooms/{key}", func(w http.ResponseWriter, r *http.Request) {
		room := s.load(name, r)
		websocket.Handler(func(conn *websocket.Conn) {
			for {
				var write string
				err := websocket.Message.Receive(conn, &write)
				if err != nil {
					return
				}
				_ = websocket.Message.Send(conn, s.apply(room, write)) // the next read fails too
			}
		}).ServeHTTP(w, r)
	})
	server := httptest.NewServer(mux)
	s.t.Cleanup(server.Close)
	return server.URL
}

// load returns the room of a request. It fails the test if another server still has the room.
func (s *roomServers) load(server string, r *http.Request) *proxiedRoom {
	key := r.PathValue("key")
	epoch, err := strconv.ParseUint(r.Header.Get("Drover-Epoch"), 10, 64)
	assert.NoError(s.t, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch last := s.latest[key]; {
	case last == nil:
	case last.server != server:
		s.moves++
		assert.True(s.t, last.released, "%s is on both %s and %s", key, last.server, server)
		assert.Greater(s.t, epoch, last.epoch, "%s moves from %s to %s", key, last.server, server)
	case !last.released:
		last.epoch = max(last.epoch, epoch)
		return last
	}
	s.latest[key] = &proxiedRoom{server: server, epoch: epoch, writes: slices.Clone(s.saved[key])}
	return s.latest[key]
}

// apply acknowledges a write by returning it. A write in flight can arrive after the release, but the node has closed
// its connection by then, so no client may see that reply.
func (s *roomServers) apply(room *proxiedRoom, write string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if room.released {
		return "released by " + room.server
	}
	room.writes = append(room.writes, write)
	return write
}

func (s *roomServers) release(server, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if room := s.latest[key]; room != nil && room.server == server {
		s.saved[key], room.released = room.writes, true
	}
}

// check requires that every acknowledged write is in its room, and that no write is there twice.
func (s *roomServers) check(clients []*roomClient) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range clients {
		writes, stored := s.latest[c.key].writes, map[string]bool{}
		for _, write := range writes {
			stored[write] = true
		}
		lost := slices.DeleteFunc(slices.Clone(c.acknowledged), func(write string) bool { return stored[write] })
		assert.Zero(s.t, len(lost), "lost writes of %s", c.key)
		assert.Zero(s.t, len(writes)-len(stored), "repeated writes of %s", c.key)
	}
	assert.GreaterOrEqual(s.t, s.moves, len(s.latest), "too few rooms have moved")
	s.t.Logf("%d rooms moved %d times", len(s.latest), s.moves)
}
