//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

const (
	serialShards   = 90
	waitingCallers = 32
	serialTime     = 8 * time.Millisecond // of a message on a node that is not slow
	rateWindow     = 15 * time.Second     // over which throughput is measured
)

// serialService is a service that handles one message at a time. It waits instead of computing, so that its rate does
// not depend on the machine.
type serialService struct {
	mu   sync.Mutex
	each time.Duration
	free time.Time // when it has handled all that has arrived
}

func (s *serialService) setTime(each time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.each = each
}

func (s *serialService) reserve(turns int) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); now.After(s.free) {
		s.free = now
	}
	s.free = s.free.Add(time.Duration(turns) * s.each)
	return s.free
}

func (s *serialService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Op, Type string
		Entities []struct{ Turns []struct{} }
	}
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answer := map[string]any{"v": 1, "name": call.Type, "version": 1}
	if call.Op == "turns" {
		var entities []any
		total := 0
		for _, e := range call.Entities {
			var turns []any
			for range e.Turns {
				turns = append(turns, map[string]int{"reply": 1})
			}
			entities, total = append(entities, map[string]any{"turns": turns}), total+len(turns)
		}
		<-time.After(time.Until(s.reserve(total)))
		answer = map[string]any{"entities": entities}
	}
	_ = json.NewEncoder(w).Encode(answer) // the node may have gone
}

// waitingLoad has callers that ask a random shard, and wait for the reply before they ask the next.
type waitingLoad struct {
	c        *cluster
	answered atomic.Int64
}

func startWaitingLoad(c *cluster) *waitingLoad {
	var paths [serialShards]string
	for i := range 100 * serialShards {
		id := fmt.Sprint("j", i)
		paths[sharding.ShardOf(id, serialShards)] = "/entities/job/" + id
	}
	l := &waitingLoad{c: c}
	var wg sync.WaitGroup
	for i := range waitingCallers {
		via := c.nodes[i%len(c.nodes)]
		wg.Go(func() {
			for c.t.Context().Err() == nil {
				switch err := via.do(http.MethodPost, paths[seeded.N(serialShards)], []byte(`{"run":1}`), nil); {
				case err == nil:
					l.answered.Add(1)
				case !strings.Contains(err.Error(), "it was not executed"): // as when a handoff finds it in a queue
					c.t.Errorf("a request through %s: %v", via.name, err)
					return
				}
			}
		})
	}
	c.t.Cleanup(wg.Wait)
	return l
}

func (l *waitingLoad) placement() (m shardMap) {
	l.c.nodes[0].must(http.MethodGet, "/cluster/shards?type=job", nil, &m)
	return m
}

// throughput measures and logs the answers a second.
func (l *waitingLoad) throughput(what string, d time.Duration) float64 {
	before, began := l.answered.Load(), time.Now()
	<-time.After(d)
	rate := float64(l.answered.Load()-before) / time.Since(began).Seconds()
	counts := map[string]int{}
	for _, s := range l.placement().Shards {
		counts[s.Node]++
	}
	l.c.t.Logf("%s: %.0f answers a second, with shards %v", what, rate, counts)
	return rate
}

// place gives node c so many shards, and a and b half of the rest each.
func (l *waitingLoad) place(onC int) {
	eventually(l.c.t, "the shards are placed by hand", func() (err error) {
		for _, s := range l.placement().Shards {
			to := "c"
			if int(s.Shard) >= onC {
				to = l.c.nodes[s.Shard%2].name
			}
			if s.Node != to || s.State != "homed" {
				path := fmt.Sprintf("/cluster/shards/job/%d/move?node=%s", s.Shard, to)
				err = fmt.Errorf("shard %d is %s on %s; its move: %w", s.Shard, s.State, s.Node,
					l.c.nodes[0].do(http.MethodPost, path, nil, nil))
			}
		}
		return err
	})
}

// Callers wait for their replies, and one of three nodes becomes four times slower. Within a minute, balanced reaches
// 90 % of the throughput of the best manual placement, and then it moves nothing.
func TestLongBalanceRelievesASlowNode(t *testing.T) {
	services := map[string]*serialService{}
	c := keepers(t, nil, func(n *node) {
		services[n.name] = &serialService{each: serialTime}
		server := httptest.NewServer(services[n.name])
		t.Cleanup(server.Close)
		text := shipped(t) + fmt.Sprintf("\n[[type]]\nname = \"job\"\nshards = %d\nplace = \"eager\"\n"+
			"persistence = \"embedded\"\nstandby = 1\nstrategy = \"builtin:balanced\"\nbudget = \"1s\"\n"+
			"entity = \"http\"\nurl = %q\n", serialShards, server.URL)
		n.config = filepath.Join(t.TempDir(), "node.toml")
		require.NoError(t, os.WriteFile(n.config, []byte(text), 0o600))
	})
	for _, n := range c.nodes {
		eventually(t, "the strategy is compiled", func() error {
			if !strings.Contains(n.log(), "name=balanced") {
				return fmt.Errorf("not on node %s", n.name)
			}
			return nil
		})
	}
	l := startWaitingLoad(c)
	l.throughput("no node is slow", 2*rateWindow)

	services["c"].setTime(4 * serialTime)
	for range time.Minute/rateWindow - 1 {
		l.throughput("c is slow", rateWindow)
	}
	reached := l.throughput("the end of the first minute", rateWindow)
	settled := l.placement()
	kept := l.throughput("the second minute", time.Minute)
	assert.Zero(t, l.placement().moves(settled), "moves in the second minute")
	var reasons []string
	for shard := range serialShards {
		var why struct{ Reason, LastRebalance string }
		c.nodes[1].must(http.MethodGet, fmt.Sprintf("/cluster/shards/job/%d/explain", shard), nil, &why)
		reasons = append(reasons, why.Reason, why.LastRebalance)
	}
	for _, want := range []string{"c is saturated", "the standby takes over", "c is slow"} {
		assert.Contains(t, strings.Join(reasons, "\n"), want)
	}

	c.nodes[0].must(http.MethodPost, "/cluster/pause", nil, nil)
	best := 0.0
	for _, onC := range []int{10, 9, 8, 0} { // 10 is in proportion to the nodes' rates
		l.place(onC)
		best = max(best, l.throughput("by hand", rateWindow))
	}
	t.Logf("balanced has %.0f %% of the best manual throughput, and then %.0f %%", 100*reached/best, 100*kept/best)
	assert.GreaterOrEqual(t, min(reached, kept), 0.9*best)
}
