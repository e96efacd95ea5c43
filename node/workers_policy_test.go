package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
	examples "github.com/droverhq/drover/plugins-examples"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// policyFleet has three nodes, and workers of 12 shards under the policy of testdata/fleet.c.
type policyFleet struct {
	*fleet
	lock    sync.Mutex
	hot     []sharding.ShardID // they cost 100, and the others 10
	running map[string]int
	most    int // shards that one worker has run at once
}

func newPolicyFleet(t *testing.T, maxShards int) *policyFleet {
	if testing.Short() {
		t.Skip("compiles the search")
	}
	f := &policyFleet{fleet: newFleetWithBuiltins(t), running: map[string]int{}}
	terms, err := os.ReadFile("testdata/fleet.wasm")
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "fleet.wasm")
	put(t, path, host.Link(terms, examples.Search()))
	for _, name := range []string{"a", "b", "c"} {
		c := f.withPoller(name)
		c.Types[1].Strategy, c.Types[1].Worker.MaxShards, c.Types[1].Worker.Expect = path, maxShards, 3
		f.start(c)
	}
	f.settled()
	return f
}

// join starts a worker whose shards take some time to stop.
func (f *policyFleet) join(name, zone string, stopping time.Duration) *poller {
	count := func(change int, id sharding.ShardID) (isHot bool) {
		f.lock.Lock()
		defer f.lock.Unlock()
		f.running[name] += change
		f.most = max(f.most, f.running[name])
		return slices.Contains(f.hot, id)
	}
	return f.startPoller(name, zone, func(c *worker.Config) {
		c.Handle = func(ctx context.Context, s *worker.Shard) error {
			id := s.ID()
			count(1, id)
			defer count(-1, id)
			for ctx.Err() == nil {
				s.SetLoad("cost", map[bool]float64{false: 10, true: 100}[count(0, id)])
				bubble.Sleep(200 * time.Millisecond)
			}
			bubble.Sleep(stopping)
			return nil
		}
	})
}

func (f *policyFleet) shardsOn(name sharding.NodeID) (shards []sharding.ShardID) {
	for shard := range sharding.ShardID(numShards) {
		if f.leader().data.Record("poller", shard).Owner.Node == name {
			shards = append(shards, shard)
		}
	}
	return shards
}

// assertHarmless checks that no worker has run too many shards, and that the policy has had no finding.
func (f *policyFleet) assertHarmless(most int) {
	for _, s := range operate(f.t, f.leader(), spec.Strategies, spec.None{}).Strategies {
		assert.Equal(f.t, spec.StrategyActive, s.State)
		assert.Empty(f.t, s.Findings)
		assert.Zero(f.t, s.Failures)
	}
	f.lock.Lock()
	defer f.lock.Unlock()
	assert.Equal(f.t, most, f.most)
}

// The leader ends in the middle of the first exchange, so its memo is lost.
func TestFullWorkersExchangeHotShards(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newPolicyFleet(t, 4)
		f.join("w1", "", time.Second)
		f.join("w2", "", 3*time.Second)
		f.join("w3", "", 3*time.Second)
		f.leader().awaitPollers(t, 4, 4, 4)
		hot := f.shardsOn("w1")[:3]
		f.lock.Lock()
		f.hot = hot
		f.lock.Unlock()
		require.Eventually(t, func() bool { return len(f.shardsOn("")) > 0 }, 2*time.Minute, 100*time.Millisecond)
		require.NoError(t, f.stop(f.leader()))

		require.Eventually(t, func() bool {
			owners := map[sharding.NodeID]bool{}
			for _, shard := range hot {
				owners[f.leader().data.Record("poller", shard).Owner.Node] = true
			}
			return owners["w1"] && owners["w2"] && owners["w3"]
		}, 3*time.Minute, time.Second, "each worker gets one hot shard")
		f.leader().awaitPollers(t, 4, 4, 4)
		f.assertHarmless(4)
	})
}

func TestSurvivorsStayWithinAHardLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newPolicyFleet(t, 100)
		f.join("w1", "small", 0)
		f.join("w2", "small", 0)
		lost := f.join("w3", "small", 0)
		f.leader().awaitPollers(t, 4, 4, 4)
		bubble.Sleep(10 * time.Second)
		lost.cut.Store(true)
		f.leader().awaitPollers(t, 5, 5)
		bubble.Sleep(70 * time.Second)
		f.assertHarmless(5)

		require.NoError(t, f.stop(f.leader()))
		bubble.Sleep(20 * time.Second)
		m, waiting := f.leader(), f.shardsOn("")
		require.Len(t, waiting, 2)
		x := operate(t, m, spec.Explain, spec.ShardRequest{Type: "poller", Shard: waiting[0]})
		assert.Contains(t, x.Blocked, `hard Limit "memory"`)
		_, err := client.Call(t.Context(), m.api(t), spec.MoveShard,
			spec.PlaceRequest{Type: "poller", Shard: waiting[0], Node: "w1"})
		requireProblem(t, err, problem.Conflict, `hard Limit "memory"`)

		f.join("w4", "small", 0)
		m.awaitPollers(t, 4, 4, 4)
		f.assertHarmless(5)
	})
}
