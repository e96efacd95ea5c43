//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

var modelFor = flag.Duration("e2e.model", 30*time.Second, "how long TestLongModel measures each case")

const (
	modelShards = 12
	modelRate   = 100 // messages a second that a node's service handles
	modelWarmUp = 2 * time.Second
)

// modelCase is played by real nodes and by the simulator.
type modelCase struct {
	name    string
	counts  [3]int // shards of a, b and c
	callers int
	think   time.Duration
	slow    float64 // how many times as long c's service takes
	sticky  bool

	// These depart from what the model assumes.
	constant bool // service times do not vary
	batched  bool // the default of service.calls, with which a turn waits for the rest of its batch
}

// pacedService handles one turn at a time, in order of arrival. It waits instead of computing, so that its rate does
// not depend on the machine.
type pacedService struct {
	mu       sync.Mutex
	random   *rand.Rand
	mean     time.Duration
	constant bool
	free     time.Time
}

func (s *pacedService) pace(slow float64, constant bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mean, s.constant = time.Duration(slow*float64(time.Second)/modelRate), constant
}

// enqueue returns when a turn that arrives now is done.
func (s *pacedService) enqueue() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); s.free.Before(now) {
		s.free = now
	}
	takes := s.mean
	if !s.constant {
		takes = time.Duration(s.random.ExpFloat64() * float64(s.mean))
	}
	s.free = s.free.Add(takes)
	return s.free
}

func (s *pacedService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Op, Type string
		Entities []struct{ Turns []json.RawMessage }
	}
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if call.Op != "turns" {
		fmt.Fprintf(w, `{"v":1,"name":%q,"version":1}`, call.Type)
		return
	}
	var done time.Time
	var entities []string
	for _, e := range call.Entities {
		var turns []string
		for range e.Turns {
			done, turns = s.enqueue(), append(turns, `{"reply":1}`)
		}
		entities = append(entities, `{"turns":[`+strings.Join(turns, ",")+`]}`)
	}
	<-time.After(time.Until(done))
	fmt.Fprintf(w, `{"entities":[%s]}`, strings.Join(entities, ","))
}

func (m *modelCase) typeName() string {
	if m.batched {
		return "batched"
	}
	return "job"
}

// signals averages what a strategy is told of node c. As a strategy, it moves nothing.
type signals struct {
	sums  [4]float64
	calls float64
}

func (s *signals) Allocate(*pluginapi.Snapshot, []uint32) (pluginapi.Homes, error) {
	return pluginapi.Homes{}, errors.New("every shard has an owner")
}

func (s *signals) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	l := &in.Nodes[in.NodeIndex("c")].Load
	for i, f := range []pluginapi.Figure{l.Busy, l.Handled, l.ServiceTime, l.Delay} {
		s.sums[i] += float64(f.Value)
	}
	s.calls++
	return pluginapi.Plan{}, nil
}

func (s *signals) String() string {
	mean := func(i int) float64 { return s.sums[i] / s.calls / 1000 }
	return fmt.Sprintf("busy %.0f %%, handled %.0f/s, service time %.1f ms, delay %.1f ms",
		mean(0)/10, mean(1), mean(2), mean(3))
}

// predict plays the case in the simulator.
func (m *modelCase) predict(t *testing.T) (*lab.Served, *signals) {
	sticky := 0
	if m.sticky {
		sticky = 1
	}
	all, err := scenario.Parse("case.toml", fmt.Appendf(nil, `nodes = 3
counts = [%d, %d, %d]
op = "play"
rounds = 300
workload = { callers = %d, think_ms = %d, sticky_share = %d, service_rate = %d, entities = 1000000 }
events = [{ round = 1, kind = "slow", node = "c", factor = %v }]
`, m.counts[0], m.counts[1], m.counts[2], m.callers, m.think.Milliseconds(), sticky, modelRate, m.slow),
		scenario.ToPlay)
	require.NoError(t, err)
	seen := &signals{}
	run, err := all[0].Play(t.Context(), lab.Native("signals", seen))
	require.NoError(t, err)
	return lab.ServedIn(run), seen
}

// recorded returns the signals of the real calls in the second half of the measurement that has just ended.
func (m *modelCase) recorded(c *cluster) *signals {
	seen, from := &signals{}, time.Now().Add(-*modelFor/2)
	leader, _ := c.leader()
	require.NoError(c.t, records.Read(leader.data(), func(e records.Entry) error {
		if r := e.Record; e.Err != nil || r.Type != m.typeName() || r.Input == nil || r.Started.Before(from) {
			return nil
		}
		in, err := pluginapi.DecodeInput(e.Record.Input)
		if err == nil {
			_, err = seen.Rebalance(&in.Snapshot)
		}
		return err
	}))
	return seen
}

// place pins the shards, and waits until every node knows that they are there.
func (m *modelCase) place(c *cluster) {
	var owners []string
	for i, count := range m.counts {
		owners = append(owners, slices.Repeat([]string{c.nodes[i].name}, count)...)
	}
	for shard, owner := range owners {
		eventually(c.t, "the shard is pinned", func() error {
			return c.nodes[0].do(http.MethodPost,
				fmt.Sprintf("/cluster/shards/%s/%d/pin?node=%s", m.typeName(), shard, owner), nil, nil)
		})
	}
	eventually(c.t, "the shards are where they are pinned", func() error {
		var now shardMap
		if err := c.nodes[0].get("/cluster/shards?type="+m.typeName(), &now); err != nil {
			return err
		}
		for shard, owner := range owners {
			if at := now.by()[sharding.ShardID(shard)].Node; at != owner {
				return fmt.Errorf("shard %d is on %q", shard, at)
			}
		}
		return now.settled()
	})
}

// measure returns the throughput of real callers, and their p99 in milliseconds. They share no entity.
func (m *modelCase) measure(c *cluster) (throughput, p99 float64) {
	var paths [modelShards][]string
	for i := range 100 * modelShards * m.callers {
		id := fmt.Sprint("e", i)
		shard := sharding.ShardOf(id, modelShards)
		paths[shard] = append(paths[shard], "/entities/"+m.typeName()+"/"+id)
	}
	from := time.Now().Add(modelWarmUp)
	ctx, cancel := context.WithDeadline(c.t.Context(), from.Add(*modelFor))
	defer cancel()
	latencies := make([][]time.Duration, m.callers)
	var wg sync.WaitGroup
	for caller := range m.callers {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(caller)))
			for {
				<-time.After(time.Duration(random.ExpFloat64() * float64(m.think)))
				shard, sent := random.IntN(modelShards), time.Now()
				if m.sticky {
					shard = caller % modelShards
				}
				via := c.nodes[caller%len(c.nodes)]
				if ctx.Err() != nil ||
					!assert.NoError(c.t, via.do(http.MethodPost, paths[shard][caller], []byte(`{"run":1}`), nil)) {
					return
				}
				if sent.After(from) {
					latencies[caller] = append(latencies[caller], time.Since(sent))
				}
			}
		})
	}
	wg.Wait()
	all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
	require.NotEmpty(c.t, all)
	return float64(len(all)) / modelFor.Seconds(), 1000 * all[len(all)*99/100].Seconds()
}

// check plays the case on real nodes and in the simulator, and logs both.
func (m *modelCase) check(c *cluster, services []*pacedService) {
	t := c.t
	for i, slow := range []float64{1, 1, m.slow} {
		services[i].pace(slow, m.constant)
	}
	m.place(c)
	throughput, p99 := m.measure(c)
	recorded := m.recorded(c)
	model, predicted := m.predict(t)
	throughputError, p99Error := model.Throughput/throughput-1, model.P99/p99-1
	t.Logf("| %s | %v | %d | %.0f | %.0f (%+.0f %%) | %.0f | %.0f (%+.0f %%) |", m.name, m.counts, m.callers,
		throughput, model.Throughput, 100*throughputError, p99, model.P99, 100*p99Error)
	t.Logf("node c, real:  %v", recorded)
	t.Logf("node c, model: %v", predicted)
	if *bounds && !m.constant && !m.batched {
		assert.LessOrEqual(t, math.Abs(throughputError), 0.15, "throughput")
		assert.LessOrEqual(t, math.Abs(p99Error), 0.35, "p99")
	}
}

// The simulator predicts the throughput and the p99 latency of real nodes whose services have a known rate. The test
// logs the table of docs/reference/performance.md. Only -e2e.bounds judges the error, since a stall adds to it.
func TestLongModel(t *testing.T) {
	c := newCluster(t, calm...)
	var services []*pacedService
	for i, name := range []string{"a", "b", "c"} {
		services = append(services, &pacedService{random: rand.New(rand.NewPCG(2, uint64(i)))})
		server := httptest.NewServer(services[i])
		t.Cleanup(server.Close)
		text := shipped(t)
		for _, keys := range []string{"name = \"job\"\nservice.calls = 256", `name = "batched"`} {
			text += fmt.Sprintf("\n[[type]]\n%s\nshards = %d\nplace = \"eager\"\npersistence = \"memory\"\n"+
				"strategy = \"builtin:hash\"\nentity = \"http\"\nurl = %q\n", keys, modelShards, server.URL)
		}
		n := c.add(name)
		n.config = filepath.Join(t.TempDir(), "node.toml")
		n.client = &http.Client{Timeout: patience, Transport: &http.Transport{MaxIdleConnsPerHost: 100}}
		t.Cleanup(n.client.CloseIdleConnections)
		require.NoError(t, os.WriteFile(n.config, []byte(text), 0o600))
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	eventually(t, "the newest cluster version is active", func() error {
		return c.nodes[0].do(http.MethodPost, "/cluster/upgrade", nil, nil)
	})
	for _, n := range c.nodes {
		eventually(t, "the service answers", func() error {
			return n.do(http.MethodPost, "/entities/job/first", []byte(`{"run":1}`), nil)
		})
	}
	const think = 100 * time.Millisecond
	even, skewed, relieved := [3]int{4, 4, 4}, [3]int{8, 2, 2}, [3]int{6, 5, 1}
	for _, m := range []modelCase{
		{name: "light load", counts: even, callers: 12, think: think, slow: 1},
		{name: "heavy load", counts: even, callers: 36, think: think, slow: 1},
		{name: "no think time", counts: even, callers: 12, slow: 1},
		{name: "uneven", counts: skewed, callers: 36, think: think, slow: 1},
		{name: "slow node", counts: even, callers: 24, think: think, slow: 4},
		{name: "slow node, sticky callers", counts: even, callers: 24, think: think, slow: 4, sticky: true},
		{name: "slow node, relieved", counts: relieved, callers: 24, think: think, slow: 4},
		{name: "heavy load, constant service time", counts: even, callers: 36, think: think, slow: 1, constant: true},
		{name: "heavy load, batches", counts: even, callers: 36, think: think, slow: 1, batched: true},
	} {
		t.Run(m.name, func(t *testing.T) { m.check(&cluster{t: t, nodes: c.nodes}, services) })
	}
}
