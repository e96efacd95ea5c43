package node

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// startSlowRooms is startRooms, whose strategy never rebalances, with the route /rooms/KEY/slow?DURATION.
func startSlowRooms(t *testing.T, change func(*Type)) (*simulation, *simRooms) {
	s, r := startRooms(t, change)
	r.mux.HandleFunc("/rooms/{key}/slow", func(_ http.ResponseWriter, req *http.Request) {
		d, _ := time.ParseDuration(req.URL.RawQuery)
		sleepIn(req.Context(), d)
	})
	return s, r
}

// placeOnFollower gives the room "0" to a node that does not lead, and returns that and the third node.
func (r *simRooms) placeOnFollower() (owner, third int) {
	leader := slices.IndexFunc(r.s.machines, (*simMachine).leads)
	r.move("0", (leader+1)%3)
	r.s.sleep(time.Second)
	return (leader + 1) % 3, (leader + 2) % 3
}

func (r *simRooms) setDrain(node int, on bool) {
	m := r.s.machines[node]
	request := spec.DrainRequest{Node: sharding.NodeID(m.name), On: on}
	require.NoError(r.s.t, client.Do(r.s.ctx, m.api, spec.Drain, request))
}

func (r *simRooms) explain(via int, key string) spec.ExplainView {
	r.s.t.Helper()
	v, err := client.Call(r.s.ctx, r.s.machines[via].api, spec.Explain, spec.ShardRequest{
		Type: simRoomType, Shard: sharding.ShardOf(key, uint32(r.s.shards)),
	})
	require.NoError(r.s.t, err)
	return v
}

func (r *simRooms) waitingOn(node int) *spec.WaitingView {
	m := r.s.machines[node]
	v, err := client.Get(r.s.ctx, m.api, spec.Members)
	require.NoError(r.s.t, err)
	i := slices.IndexFunc(v.Members, func(v spec.MemberView) bool { return string(v.Name) == m.name })
	return v.Members[i].Waiting
}

// servers returns the server of each of the first rooms.
func (r *simRooms) servers(via int) (servers []int) {
	for key := range 30 {
		servers = append(servers, r.mustEdit(via, fmt.Sprint(key)).server)
	}
	return servers
}

func TestProxyDrainWaitsForARequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, nil)
		owner, via := r.placeOnFollower()
		var slow sync.WaitGroup
		slow.Go(func() { assert.Equal(t, http.StatusOK, r.status(via, "GET /rooms/0/slow?30s")) })
		s.sleep(2 * time.Second)
		r.setDrain(owner, true)
		s.sleep(10 * time.Second)
		began := time.Now()
		assert.Equal(t, owner, r.mustEdit(via, "0").server)
		assert.Less(t, time.Since(began), 100*time.Millisecond, "other requests do not wait")
		assert.Contains(t, r.explain(via, "0").Blocked, "50s")
		waiting := r.waitingOn(owner)
		require.NotNil(t, waiting)
		assert.Equal(t, 1, waiting.Shards)
		assert.InDelta(t, 50, waiting.SecondsLeft, 1)

		slow.Wait()
		s.sleep(time.Second)
		assert.NotEqual(t, owner, r.mustEdit(via, "0").server)
	})
}

func TestProxyDrainsShardsThatAreNeverIdle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, nil)
		owner, via := r.placeOnFollower()
		var clients sync.WaitGroup
		until := time.Now().Add(8 * time.Second)
		for i := range 4 {
			clients.Go(func() {
				for time.Now().Before(until) {
					assert.Equal(t, http.StatusOK, r.status(via, fmt.Sprint("GET /rooms/0/slow?", 310+70*i, "ms")))
				}
			})
		}
		s.sleep(2 * time.Second)
		r.setDrain(owner, true)
		s.sleep(3 * time.Second)
		assert.NotEqual(t, owner, r.mustEdit(via, "0").server)
		clients.Wait()
	})
}

func TestProxyWaitEnds(t *testing.T) {
	const moveWait = 40 * time.Second
	for _, c := range []struct {
		name      string
		waitFor   string
		meanwhile func(r *simRooms, owner, third int)
		moves     time.Duration // after the drain has begun; 0: never
	}{
		{"streams do not count", config.WaitForRequests, nil, time.Second},
		{"at the deadline", config.WaitForStreams, nil, moveWait},
		{"despite an election", config.WaitForStreams, func(r *simRooms, owner, third int) {
			r.s.restart(r.s.machines[3-owner-third])()
		}, moveWait},
		{"by a manual move", config.WaitForStreams, func(r *simRooms, _, third int) {
			r.move("0", third)
		}, 10 * time.Second},
		{"by an undo", config.WaitForStreams, func(r *simRooms, owner, _ int) { r.setDrain(owner, false) }, 0},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			s, r := startSlowRooms(t, func(t *Type) { t.Proxy.MoveWait, t.Proxy.WaitFor = moveWait, c.waitFor })
			owner, third := r.placeOnFollower()
			socket := r.mustConnect(third, "0")
			r.setDrain(owner, true)
			began, closed := time.Now(), make(chan time.Duration, 1)
			go func() {
				socket.Read(make([]byte, 1))
				closed <- time.Since(began)
			}()
			s.sleep(10 * time.Second)
			if c.meanwhile != nil {
				c.meanwhile(r, owner, third)
			}
			s.sleep(moveWait)
			if c.moves == 0 {
				assert.Empty(t, closed)
				return
			}
			require.Len(t, closed, 1)
			assert.InDelta(t, c.moves.Seconds(), (<-closed).Seconds(), 1)
			assert.NotEqual(t, owner, r.mustEdit(third, "0").server)
		})
	}
}

func TestProxyDrainWaitsForKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) {
			t.Proxy.WaitFor, t.IdleTimeout = config.WaitForKeys, 20*time.Second
		})
		owner, via := r.placeOnFollower()
		r.mustEdit(via, "0")
		r.setDrain(owner, true)
		s.sleep(15 * time.Second)
		assert.EqualValues(t, s.machines[owner].name, r.explain(via, "0").Node)
		s.sleep(25 * time.Second)
		assert.NotEqualValues(t, s.machines[owner].name, r.explain(via, "0").Node)
	})
}

// The node that restarts is the leader, so its successor has to know where the shards belong.
func TestProxyShardsReturnAfterARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, nil)
		leader := slices.IndexFunc(s.machines, (*simMachine).leads)
		via := (leader + 1) % 3
		r.move("0", leader)
		before := r.servers(via)
		s.restart(s.machines[leader])()
		s.sleep(15 * time.Second)
		assert.Equal(t, before, r.servers(via))
		assert.Equal(t, "return", r.explain(via, "0").Source)
	})
}

func TestProxyReturnClosesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.MoveWait = time.Second })
		owner, via := r.placeOnFollower()
		r.setDrain(owner, true)
		s.sleep(2 * time.Second)
		socket := r.mustConnect(via, "0")
		r.setDrain(owner, false)
		s.sleep(time.Minute)
		_, err := socket.edit()
		require.NoError(t, err)
		socket.Close()
		s.sleep(5 * time.Second)
		assert.NotEqual(t, owner, r.mustEdit(via, "0").server, "the return has been given up")
	})
}

// The release fails when the key is idle, so the handoff itself is in time.
func TestProxyUnreleasedShardDoesNotReturn(t *testing.T) {
	for _, keepFor := range []time.Duration{0, time.Minute} {
		bubble.Run(t, keepFor.String(), func(t *testing.T) {
			s, r := startSlowRooms(t, func(t *Type) {
				t.Proxy.Release, t.IdleTimeout, t.Proxy.KeepFor = "/refuse", 5*time.Second, keepFor
			})
			r.mux.HandleFunc("/refuse", func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusConflict)
			})
			owner, via := r.placeOnFollower()
			r.mustEdit(via, "0")
			s.sleep(30 * time.Second)
			s.restart(s.machines[owner])()
			s.sleep(20 * time.Second)
			assert.NotEqualValues(t, s.machines[owner].name, r.explain(via, "0").Node)
		})
	}
}

func TestProxyUnreleasedChildDoesNotReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.Release = "/refuse" })
		r.mux.HandleFunc("/refuse", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusConflict)
		})
		owner, via := r.placeOnFollower()
		doubled, key := uint32(2*s.shards), "0"
		for i := 1; sharding.ShardOf(key, doubled) < sharding.ShardID(s.shards); i++ {
			key = fmt.Sprint(i)
		}
		r.move(key, owner)
		s.sleep(time.Second)
		require.Equal(t, owner, r.mustEdit(via, key).server)
		request := spec.ReshardRequest{Type: simRoomType, Shards: doubled, Confirm: true}
		_, err := client.Call(s.ctx, s.machines[via].api, spec.Reshard, request)
		require.NoError(t, err)
		s.sleep(time.Minute)
		s.shards *= 2
		require.EqualValues(t, s.machines[owner].name, r.explain(via, key).Node)
		s.restart(s.machines[owner])()
		s.sleep(20 * time.Second)
		assert.NotEqualValues(t, s.machines[owner].name, r.explain(via, key).Node)
	})
}

func TestProxyKeepsShardsForTheirNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.KeepFor = 30 * time.Second })
		owner, via := r.placeOnFollower()
		before := r.mustEdit(via, "0")
		s.restart(s.machines[owner])()
		after := r.mustEdit(via, "0")
		assert.Equal(t, roomReply{server: owner, edits: 2, epoch: before.epoch + 1}, after)

		began := time.Now()
		s.machines[owner].terminate()()
		assert.Contains(t, r.explain(via, "0").Blocked, "keep_for")
		s.await("another owner", time.Minute, func(ctx context.Context) error {
			_, err := r.edit(ctx, via, "0")
			return err
		})
		assert.InDelta(t, 30, time.Since(began).Seconds(), 2)
		s.machines[owner].start()
	})
}

// A shutdown would end the wait after 15 s, and keep the shard for a node that never returns.
func TestProxyLeaveDrainsFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.KeepFor = time.Hour })
		owner, via := r.placeOnFollower()
		var slow sync.WaitGroup
		slow.Go(func() { assert.Equal(t, http.StatusOK, r.status(via, "GET /rooms/0/slow?40s")) })
		s.sleep(2 * time.Second)
		m := s.machines[owner]
		m.process.Load().ending.Store(true)
		require.NoError(t, client.Do(s.ctx, m.api, spec.Leave, spec.None{}))
		slow.Wait()
		s.sleep(10 * time.Second)
		assert.True(t, isClosed(m.process.Load().done), "the node has exited")
		assert.NotEqual(t, owner, r.mustEdit(via, "0").server)
	})
}

func TestProxyLeaveEndsIfTheStrategyDeclines(t *testing.T) {
	declines, err := filepath.Abs("../host/testdata/attack/homeless.wasm")
	require.NoError(t, err)
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Strategy = declines })
		owner, via := r.placeOnFollower()
		require.Equal(t, owner, r.mustEdit(via, "0").server)
		m := s.machines[owner]
		m.process.Load().ending.Store(true)
		require.NoError(t, client.Do(s.ctx, m.api, spec.Leave, spec.None{}))
		s.sleep(time.Minute)
		assert.Equal(t, owner, r.mustEdit(via, "0").server)
		s.sleep(90 * time.Second)
		assert.True(t, isClosed(m.process.Load().done), "the node has exited")
	})
}

// The request gets half of the handoff timeout, which its key spends in Stop.
func TestProxyKeyThatStopsInTimeIsNotReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, func(t *Type) { t.Proxy.MoveWait = time.Second })
		owner, via := r.placeOnFollower()
		time.AfterFunc(2*time.Second, func() { r.setDrain(owner, true) })
		assert.Equal(t, http.StatusBadGateway, r.status(via, "GET /rooms/0/slow?1m"))
		s.mu.Lock()
		defer s.mu.Unlock()
		assert.NotContains(t, s.timeline.String(), "an entity does not stop")
	})
}

func TestProxyShutdownWaitsForARequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startSlowRooms(t, nil)
		owner, via := r.placeOnFollower()
		var slow sync.WaitGroup
		slow.Go(func() { assert.Equal(t, http.StatusOK, r.status(via, "GET /rooms/0/slow?13s")) })
		slow.Go(func() { assert.Equal(t, http.StatusBadGateway, r.status(via, "GET /rooms/0/slow?1m")) })
		s.sleep(100 * time.Millisecond)
		s.machines[owner].terminate()()
		slow.Wait()
		assert.Equal(t, "drain", r.explain(via, "0").Source, "the handoff was in time")
	})
}
