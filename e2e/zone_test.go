//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

var slow = flag.Int("e2e.slow", 1, "multiplies the lease and the Raft timeout in TestLongZoneLoss")

// Fifty nodes in three zones lose the leader's zone under load. Every acknowledged write survives, every shard takes
// writes again, and the lost replicas are rebuilt. Timeouts are the defaults, unless -e2e.slow is set.
func TestLongZoneLoss(t *testing.T) {
	const nodes, shards = 50, 500
	c := newCluster(t, fmt.Sprint("type.counter.shards=", shards), "type.counter.standby=2", "type.kv.standby=2",
		"type.counter.min_replicas=2", "type.kv.min_replicas=2", "migration.replace_after=20s",
		fmt.Sprintf("sharding.lease_ttl=%ds", 5**slow), fmt.Sprintf("raft.heartbeat_timeout=%ds", *slow))
	config := keepingConfig(t, "embedded")
	for i := range nodes {
		zone := fmt.Sprint("z", i%3)
		n := c.add(fmt.Sprintf("%s-%02d", zone, i), "zone="+zone)
		n.config, n.join = config, n.join[:min(i, 3)]
		n.env = []string{"GOMAXPROCS=1"} // fifty runtimes that each expect the whole machine waste it on idle threads
		if i >= 9 {
			n.set = append(n.set, `roles=["compute"]`)
		}
		n.start()
		n.awaitReady()
	}
	eventually(t, "five nodes vote", func() error { return voters(c.nodes[0], 5) })
	leader, _ := c.leader()
	lost := func(name string) bool { return zoneOf(name) == zoneOf(leader.name) }
	survivors := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return lost(n.name) })

	t.Log("all nodes are ready")
	addToEachShard(t, survivors, shards, 1)
	survivors[0].awaitShards("each shard has a replica in each zone", func(s shardRow) bool {
		zones := map[string]bool{zoneOf(s.Node): true}
		for _, standby := range s.Standbys {
			zones[zoneOf(standby)] = true
		}
		return s.State == "homed" && len(zones) == 3
	})
	t.Log("all shards have three replicas")
	l := startKeptLoad(t, survivors...)
	l.progress(200)

	began := time.Now()
	for _, n := range c.nodes {
		if lost(n.name) {
			n.signal(syscall.SIGKILL)
		}
	}
	addToEachShard(t, survivors, shards, 2)
	t.Logf("all shards took a write within %s", time.Since(began).Round(100*time.Millisecond))
	survivors[0].awaitShards("each shard has two standbys again", func(s shardRow) bool {
		return s.State == "homed" && len(s.Standbys) == 2 && !slices.ContainsFunc(s.Standbys, lost)
	})
	t.Logf("all replicas were rebuilt within %s", time.Since(began).Round(time.Second))
	l.progress(200)
	l.end()
}

func zoneOf(node string) string {
	zone, _, _ := strings.Cut(node, "-")
	return zone
}

// addToEachShard adds one to a counter in each shard, exactly once, and requires its new value.
func addToEachShard(t *testing.T, via []*node, shards uint32, want int) {
	t.Helper()
	counters := map[sharding.ShardID]string{}
	for i := 0; len(counters) < int(shards); i++ {
		id := fmt.Sprint("shard-", i)
		counters[sharding.ShardOf(id, shards)] = id
	}
	var writers sync.WaitGroup
	slots := make(chan struct{}, 16) // each first write opens connections, and fifty nodes share one machine
	for shard, id := range counters {
		slots <- struct{}{}
		writers.Go(func() {
			defer func() { <-slots }()
			assert.EventuallyWithT(t, func(c *assert.CollectT) {
				answer, err := via[int(shard)%len(via)].sendKept(t.Context(), fmt.Sprint("add-", want),
					keptEntity{"counter", id}, message{command: "add", value: 1})
				require.NoError(c, err)
				assert.JSONEq(c, fmt.Sprintf(`{"value":%d}`, want), answer)
			}, patience, 200*time.Millisecond, "shard %d", shard)
		})
	}
	writers.Wait()
	require.False(t, t.Failed())
}
