package node

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that a load balancer checks hands off at once, and keeps forwarding.
func TestShutdownDelay(t *testing.T) {
	for name, c := range map[string]struct {
		checks   int
		setting  string
		forwards time.Duration
	}{
		"checked":      {5, "auto", 7 * time.Second},
		"not checked":  {1, "auto", 0},
		"drover ready": {5, "auto", 0},
		"off":          {5, "0s", 0},
		"set":          {0, "12s", 12 * time.Second},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s, r := startRoomsWith(t, func(_ int, cfg *Config) {
				cfg.Types, cfg.ShutdownDelay = cfg.Types[len(cfg.Types)-1:], c.setting
			})
			r.move("x", r.mustEdit(0, "x").server)
			owner := r.mustEdit(0, "x").server
			m := s.machines[owner]
			for range c.checks {
				_, err := client.Get(s.ctx, m.api, spec.Ready) // the command line never counts
				require.NoError(t, err)
				if name != "drover ready" {
					res, err := r.client.Get("http://" + m.cfg.HTTP.Address + "/readyz")
					require.NoError(t, err)
					res.Body.Close()
				}
				s.sleep(2 * time.Second)
			}
			began, wait := time.Now(), m.terminate()
			for s.sleep(time.Second); time.Since(began) < c.forwards-200*time.Millisecond; {
				assert.NotEqual(t, owner, r.mustEdit(owner, "x").server)
				_, err := client.Get(s.ctx, m.api, spec.Members)
				require.NoError(t, err)
				s.sleep(100 * time.Millisecond)
			}
			wait()
			assert.Less(t, time.Since(began), c.forwards+5*time.Second)
		})
	}
}

// Requests do not wait for an owner that cannot come, whether the other nodes stop at the same time or a little later.
func TestAllStopUnderProxiedTraffic(t *testing.T) {
	for _, apart := range []time.Duration{0, time.Second} {
		bubble.Run(t, apart.String(), func(t *testing.T) {
			s, r := startRoomsWith(t, func(_ int, cfg *Config) {
				cfg.Types, cfg.ShutdownDelay = cfg.Types[len(cfg.Types)-1:], "20s"
			})
			stop := r.start(20 * time.Millisecond)
			s.sleep(2 * time.Second)
			var exits sync.WaitGroup
			began := time.Now()
			for _, m := range s.machines {
				exits.Go(m.terminate())
				s.sleep(apart)
			}
			exits.Wait()
			stop()
			assert.Less(t, time.Since(began), 10*time.Second)
		})
	}
}

// Only a node whose server has never answered is unready, and only while that of a peer does.
func TestRolloutStopsAtASilentServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, func(ty *Type) { ty.Proxy.Health = "/health" })
		var mu sync.Mutex
		broken := map[string]bool{}
		set := func(is bool, machines ...int) {
			mu.Lock()
			defer mu.Unlock()
			for _, i := range machines {
				broken[simAddress(i, serverPort)] = is
			}
		}
		r.mux.HandleFunc("/health", func(w http.ResponseWriter, req *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if broken[req.Host] {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		m := s.machines[0]
		isReady := func() bool {
			p := m.process.Load() // a last call of Never can outlast it
			return p != nil && p.Waiting() == ""
		}

		set(true, 0)
		s.restart(m)()
		assert.Never(t, isReady, 20*time.Second, 20*time.Millisecond)
		assert.Contains(t, m.process.Load().Waiting(), "but it answers on node")
		set(false, 0)
		require.Eventually(t, isReady, patience, poll)
		set(true, 0)
		assert.Never(t, func() bool { return !isReady() }, 20*time.Second, poll, "a later outage")

		set(true, 1, 2)
		s.restart(m)()
		require.Eventually(t, isReady, patience, poll, "an outage of all servers")
	})
}

// A server without the path proxy.forget could serve no key, so it stops a rollout, and its keys go elsewhere.
func TestServerWithoutForgetIsUnhealthy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, func(ty *Type) { ty.Proxy.Forget = "/drop" })
		var lacking atomic.Value
		lacking.Store("")
		r.mux.HandleFunc("/drop", func(w http.ResponseWriter, req *http.Request) {
			if req.Host == lacking.Load() {
				w.WriteHeader(http.StatusUnauthorized)
			}
		})
		s.sleep(30 * time.Second)
		owner, via := r.placeOnFollower()
		lacking.Store(simAddress(owner, serverPort))
		require.Eventually(t, func() bool {
			reply, err := r.edit(s.ctx, via, r.neighbour())
			return err == nil && reply.server != owner
		}, patience, time.Second)
		m := s.machines[owner]
		s.restart(m)()
		s.sleep(20 * time.Second)
		assert.Contains(t, m.process.Load().Waiting(), "but it answers on node")
	})
}
