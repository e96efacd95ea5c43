package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/metrics"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// simLoad returns a function for each type that needs one.
func simLoad(c *Config) map[string]LoadFunc {
	funcs := map[string]LoadFunc{}
	for _, t := range c.Types {
		if config.LacksLoadURL(c, &t, nil) {
			funcs[t.Name] = func(context.Context) (Load, error) {
				return Load{Node: map[string]float64{t.Load.Metrics[0]: 7}}, nil
			}
		}
	}
	return funcs
}

// strategyInput returns what the strategy of the rooms would see now.
func (r *simRooms) strategyInput() (in *pluginapi.Snapshot) {
	leader := r.s.machines[slices.IndexFunc(r.s.machines, (*simMachine).leads)].process.Load()
	leader.raft.View(func() { in = leader.raft.Machine.StrategyInput(simRoomType) })
	return in
}

// metric returns what the strategy sees of a key's shard.
func (r *simRooms) metric(key, name string) uint32 {
	in := r.strategyInput()
	return in.Load.Metric(name)[sharding.ShardOf(key, uint32(len(in.Owners)))]
}

func TestMetricsReachTheStrategyAndOperators(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRoomsWith(t, func(i int, c *Config) {
			c.Types = c.Types[len(c.Types)-1:]
			room := &c.Types[0]
			room.Load.URL, room.Load.Metrics = room.URL+"/stats/load", []string{"tick", "heap"}
			room.Proxy.Key = "query:room"
			if i == 2 { // as during a deployment
				room.Load.URL, room.Load.Metrics = "", []string{"own"}
			}
		})
		var reply atomic.Value
		reply.Store(`{"node": {"heap": 710, "tick": -1},
			"keys": {"a": {"tick": 5400, "<secret>": 1}, "hidden": {"tick": 0}}}`)
		r.mux.HandleFunc("/stats/load", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, reply.Load()) })
		r.mux.HandleFunc("/feed", func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			for sleepIn(req.Context(), 100*time.Millisecond) {
				fmt.Fprint(w, "0123456789")
				w.(http.Flusher).Flush()
			}
		})
		r.status(0, "GET /?room=a")
		r.move("a", 0)
		for via := range 3 {
			for _, path := range []string{"/stats/load", "/Stats//%6coad/", "/stats;x/load", "//x/../stats\\load"} {
				res, body := r.send(via, "GET "+path+"?room=a")
				if via != 2 || res.StatusCode != http.StatusBadRequest { // the last node leaves it to the owner
					assert.Equal(t, "404 not found\n", fmt.Sprint(res.StatusCode, " ", body), path)
				}
			}
			res, err := r.get(s.ctx, via, "/feed?room=a", http.Header{})
			require.NoError(t, err)
			go io.Copy(io.Discard, res.Body)
		}
		s.sleep(40 * time.Second)
		in, shard := r.strategyInput(), sharding.ShardOf("a", 6)
		require.NoError(t, in.Validate(nil))
		assert.EqualValues(t, 5400, r.metric("a", "tick"))
		assert.EqualValues(t, 3, r.metric("a", pluginapi.MetricConnections))
		assert.InEpsilon(t, 300, r.metric("a", pluginapi.MetricSent), 0.1)
		assert.InEpsilon(t, 30_000, in.Load.RateFast[shard], 0.1, "each part that the server pushes is a message")
		assert.Equal(t, pluginapi.Known(710), in.Nodes[0].Metric("heap"))
		assert.Equal(t, pluginapi.Known(7), in.Nodes[2].Metric("own"), "from a function")
		assert.Equal(t, pluginapi.Known(0), in.Nodes[1].Metric("tick"), "it does not own the key that it reports")

		view, err := client.Call(s.ctx, s.machines[1].api, spec.Load, spec.LoadQuery{})
		require.NoError(t, err)
		assert.Contains(t, view.Nodes[0].Metrics,
			spec.MetricView{Type: simRoomType, Name: "tick", Value: new(uint64(5400))})
		assert.EqualValues(t, 5400, view.Busiest[0].Metrics["tick"])
		families, err := s.machines[0].process.Load().metrics.Gatherer().Gather()
		require.NoError(t, err)
		scraped := fmt.Sprint(families)
		assert.Regexp(t, `"tick"[^g]*gauge: *{value: *5400}`, scraped)
		for _, d := range metrics.Definitions {
			assert.True(t, !strings.HasPrefix(d.Name, "drover_load_") || strings.Contains(scraped, d.Name), d.Name)
		}
		assert.NotRegexp(t, "secret|hidden\"", scraped)

		reply.Store("broken")
		r.move("a", 1)
		s.sleep(25 * time.Second)
		assert.EqualValues(t, 3, r.metric("a", pluginapi.MetricConnections), "its clients may yet reconnect")
		assert.EqualValues(t, 5400, r.metric("a", "tick"))
		s.sleep(10 * time.Second)
		assert.Equal(t, pluginapi.UnknownLoad, r.metric("a", "tick"))
		assert.False(t, r.strategyInput().Nodes[1].Metric("heap").Known)
		assert.False(t, isUnhealthy(s.machines[1]))
		assert.Contains(t, strings.Join(s.machines[1].process.Load().warnings(), "\n"), "not JSON")

		reply.Store(`{"keys": {"a": {"tick": 5400}}}`)
		s.sleep(5 * time.Second)
		s.reshard(s.machines[0])()
		s.sleep(10 * time.Second)
		assert.EqualValues(t, 2700, r.metric("a", "tick"), "after a split")
		s.sleep(30 * time.Second)
		assert.EqualValues(t, 5400, r.metric("a", "tick"))
	})
}

func TestLoadNeedsOneSource(t *testing.T) {
	report := map[string]LoadFunc{"t": func(context.Context) (Load, error) { return Load{}, nil }}
	problem := func(url string, metrics []string, funcs map[string]LoadFunc) error {
		cfg, typ := DefaultConfig(), NewType("t", "counter")
		typ.Load.URL, typ.Load.Metrics = url, metrics
		cfg.Types = []Type{typ}
		return checkLoadSources(cfg, funcs, nil)
	}
	assert.NoError(t, problem("", nil, nil))
	assert.NoError(t, problem("", []string{"m"}, report))
	assert.Error(t, problem("", []string{"m"}, nil))
	assert.Error(t, problem("", nil, report))
	assert.Error(t, problem("http://127.0.0.1/", []string{"m"}, report))
}
