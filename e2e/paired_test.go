//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

var clusters = flag.Int("e2e.clusters", 1,
	"how many parallel clusters of each size share the rounds of TestPairedFaults and TestLastingFaults")

// production has the replication settings that the manual recommends.
var production = []string{
	"type.counter.standby=2", "type.counter.min_replicas=2", "type.kv.standby=2", "type.kv.min_replicas=2",
}

// impatient clients leave a silent node quickly, so writes are still acknowledged while a fault lasts.
var impatient = keptShape{
	clients: 4 * keptIDs, pace: 40 * time.Millisecond, timeout: 500 * time.Millisecond, pinned: true,
}

// awaitReplicas waits until every shard has an owner and two in-sync standbys, none of them on an absent node.
func (n *node) awaitReplicas() {
	n.c.t.Helper()
	absent := func(name string) bool { return name == "" || !n.c.node(name).running() }
	n.awaitShards("each shard has three replicas", func(s shardRow) bool {
		return s.State == "homed" && len(s.Standbys) == 2 && !absent(s.Node) &&
			!slices.ContainsFunc(s.Standbys, absent)
	})
}

// faultRig is a cluster under load whose nodes have fault points and disks of their own.
type faultRig struct {
	*cluster
	power  *powered
	load   *keptLoad
	rounds int // its share of -e2e.rounds
}

// onThreeAndFive runs a test on clusters of both sizes, and then judges their histories.
func onThreeAndFive(t *testing.T, test func(*testing.T, *faultRig)) {
	require.Positive(t, *clusters, "-e2e.clusters")
	for _, size := range []int{3, 5} {
		for i := range *clusters {
			name := fmt.Sprint(size)
			if *clusters > 1 {
				name += fmt.Sprint("-", i+1)
			}
			t.Run(name, func(t *testing.T) {
				beside(t)
				r := newFaultRig(t, size)
				r.rounds = (*rounds + i) / *clusters
				defer r.describeFailure()
				test(t, r)
				r.load.end()
				for _, n := range r.nodes {
					require.NotContains(t, n.log(), "panic:", "node %s", n.name)
				}
			})
		}
	}
}

func newFaultRig(t *testing.T, size int) *faultRig {
	r := &faultRig{power: supplyPower(t)}
	r.cluster = newCluster(t, slices.Concat(quick, production, []string{
		"type.counter.shards=5", "type.kv.shards=5", "raft.bootstrap_expect=3",
		"migration.replace_after=3s", // so that rounds see both catch-up and replacement
		// On a busy machine, these limits would throttle every rebuild and discard most rebalances.
		"migration.pause_latency=0s", "migration.pause_cpu=100", "type.counter.budget=10s", "type.kv.budget=10s",
	})...)
	config := keepingConfig(t, "embedded")
	for i := range size {
		n := r.add(string(rune('a' + i)))
		n.config, n.faulty = config, true
		r.power.plug(n)
	}
	for _, n := range r.nodes {
		n.join = nil // any node may come back empty, and has to find the others
		for _, other := range r.nodes {
			if other != n {
				n.join = append(n.join, other.gossip)
			}
		}
		n.start()
	}
	r.load = impatient.start(t, r.nodes...)
	r.awaitHealthy()
	return r
}

// describeFailure logs each node's view of the shards, because a shard may be stuck without a line in any log.
// With -e2e.logs, the logs end with the stacks of all goroutines.
func (r *faultRig) describeFailure() {
	if !r.t.Failed() {
		return
	}
	for _, n := range r.nodes {
		for kind := range keptModels {
			var view json.RawMessage
			err := n.get("/cluster/shards?type="+kind, &view)
			r.t.Logf("shards of %s on node %s: %s (error: %v)", kind, n.name, view, err)
		}
	}
	if *logs != "" {
		for _, n := range r.live() {
			n.signal(syscall.SIGQUIT)
			n.awaitEnd()
		}
	}
}

// awaitHealthy waits until no fault has any effect left, so that those of two rounds never add up.
func (r *faultRig) awaitHealthy() {
	r.t.Helper()
	began := time.Now()
	elapsed := func() time.Duration { return time.Since(began).Round(100 * time.Millisecond) }
	for _, n := range r.nodes {
		n.awaitReady()
	}
	ready := elapsed()
	r.load.awaitWrites()
	writes := elapsed()
	for _, n := range r.nodes {
		n.awaitReplicas()
	}
	replicas := elapsed()
	for _, n := range r.nodes { // the leader counts a voter before the change has committed
		eventually(r.t, "node "+n.name+" knows that all vote", func() error {
			if int(n.metric("drover_raft_voters")) != len(r.nodes) {
				return errNotYet
			}
			return nil
		})
	}
	r.t.Logf("ready after %s, writes %s, replicas %s, voters %s", ready, writes, replicas, elapsed())
}

// replicaSet returns the owner of a random shard, followed by its two standbys.
func (r *faultRig) replicaSet() []*node {
	var s shardRow
	eventually(r.t, "a shard has three replicas", func() error {
		shards := r.nodes[0].shards().Shards
		if s = shards[seeded.N(len(shards))]; s.Node == "" || len(s.Standbys) != 2 {
			return errNotYet
		}
		return nil
	})
	return []*node{r.node(s.Node), r.node(s.Standbys[0]), r.node(s.Standbys[1])}
}

// stalls are the faults that leave a process alive. Each returns the function that ends it.
var stalls = map[string]func(*faultRig, *node) (undo func()){
	"pause": func(_ *faultRig, n *node) func() {
		n.pause()
		return n.resume
	},
	"partition": func(r *faultRig, n *node) func() {
		require.NoError(r.t, n.fault("partition"))
		return func() { require.NoError(r.t, n.fault("heal")) }
	},
	"full disk": func(r *faultRig, n *node) func() {
		filler := r.power.fill(n)
		return func() { require.NoError(r.t, os.Remove(filler)) }
	},
}

// crashes are the faults that end a process.
var crashes = map[string]func(*faultRig, *node){
	"kill":        func(_ *faultRig, n *node) { n.kill() },
	"power loss":  func(r *faultRig, n *node) { r.power.cut(n) },
	"disk loss":   func(_ *faultRig, n *node) { n.kill(); n.loseDisk() },
	"flipped bit": func(_ *faultRig, n *node) { n.kill(); n.flipBit() },
}

// loseDisk empties the data_dir of a stopped node, except for its compiled strategies.
func (n *node) loseDisk() {
	n.c.t.Helper()
	entries, err := os.ReadDir(n.data())
	require.NoError(n.c.t, err)
	for _, e := range entries {
		if e.Name() != "cache" {
			require.NoError(n.c.t, os.RemoveAll(filepath.Join(n.data(), e.Name())))
		}
	}
}

// flipBit corrupts a table or a write-ahead log in the store of a stopped node.
func (n *node) flipBit() {
	t := n.c.t
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(n.data(), "store", "*.sst"))
	require.NoError(t, err)
	logs, err := filepath.Glob(filepath.Join(n.data(), "store", "*.log"))
	require.NoError(t, err)
	files := slices.Concat(tables, logs)
	for _, i := range seeded.Perm(len(files)) {
		data, err := os.ReadFile(files[i])
		require.NoError(t, err)
		if used := len(bytes.TrimRight(data, "\x00")); used > 0 {
			at := seeded.N(used)
			data[at] ^= 1 << seeded.N(8)
			require.NoError(t, os.WriteFile(files[i], data, 0o600))
			t.Logf("flipped a bit in byte %d of %d in %s", at, used, filepath.Base(files[i]))
			return
		}
	}
	t.Fatalf("node %s has no file to corrupt", n.name)
}

// deleteQuarantined deletes the corrupt stores that a node has moved aside, of which it keeps only two.
func (n *node) deleteQuarantined() {
	n.c.t.Helper()
	stores, err := filepath.Glob(filepath.Join(n.data(), "store.corrupt-*"))
	require.NoError(n.c.t, err)
	for _, dir := range stores {
		n.c.t.Logf("node %s has replaced its store", n.name)
		require.NoError(n.c.t, os.RemoveAll(dir))
	}
}

// awaitScrubbed waits until a node that has restarted has verified its replicas, and has rebuilt the corrupt ones.
func (n *node) awaitScrubbed() {
	n.c.t.Helper()
	n.awaitReady()
	eventually(n.c.t, "node "+n.name+" has no corrupt replica", func() error {
		if n.metric("drover_scrub_finished_timestamp_seconds") == 0 || n.metric("drover_replicas_corrupt") > 0 {
			return errNotYet
		}
		return nil
	})
}

// One node stalls, and within seconds another one crashes or loses data. They recover in either order. No
// acknowledged write is lost, doubled or reordered, and no operator command is needed. Twelve rounds cover all pairs.
func TestPairedFaults(t *testing.T) {
	beside(t)
	onThreeAndFive(t, func(t *testing.T, r *faultRig) {
		stallNames, crashNames := slices.Sorted(maps.Keys(stalls)), slices.Sorted(maps.Keys(crashes))
		first, began := seeded.N(len(stalls)*len(crashes)), time.Now()
		for round := range r.rounds {
			stall, crash := stallNames[(first+round)%len(stalls)], crashNames[(first+round)%len(crashes)]
			// Both faults hit replicas of one shard. The two nodes have other roles in the other shards.
			replicas := r.replicaSet()
			crashed, stalled := replicas[0], replicas[1+seeded.N(2)]
			// An owner gives up a silent replica after one second, and a lease lasts two.
			gap, overlap, restartFirst := seeded.N(3*time.Second), seeded.N(time.Second), seeded.N(2) == 0
			t.Logf("%s round %d: %s of %s, %s later %s of %s; restart first: %t", time.Now().Format(time.TimeOnly),
				round, stall, stalled.name, gap.Round(time.Millisecond), crash, crashed.name, restartFirst)

			undo := stalls[stall](r, stalled)
			<-time.After(gap)
			crashes[crash](r, crashed)
			if crashed.set = nil; crash == "flipped bit" {
				crashed.set = []string{"migration.scrub_interval=1s"} // so that flipped bits do not add up
			}
			steps := []func(){undo, crashed.start}
			if restartFirst {
				slices.Reverse(steps)
			}
			steps[0]()
			<-time.After(overlap)
			steps[1]()
			if crash == "flipped bit" {
				crashed.awaitScrubbed()
			}
			r.awaitHealthy()
			crashed.deleteQuarantined()
		}
		t.Logf("%d rounds in %s", r.rounds, time.Since(began).Round(time.Second))
	})
}

// An owner fails and is not repaired: writes to every shard resume while the fault lasts. With a spare node, the
// shards of a node that is gone get their third replica back. It runs a tenth of the rounds; four cover all faults.
func TestLastingFaults(t *testing.T) {
	beside(t)
	onThreeAndFive(t, func(t *testing.T, r *faultRig) {
		faults := []string{"full disk", "disk loss", "pause", "partition"}
		first := seeded.N(len(faults))
		for round := range max(r.rounds/10, 2) {
			fault, n, began := faults[(first+round)%len(faults)], r.replicaSet()[0], time.Now()
			t.Logf("%s round %d: %s of %s", began.Format(time.TimeOnly), round, fault, n.name)
			undo := n.start
			if stall := stalls[fault]; stall != nil {
				undo = stall(r, n)
			} else {
				crashes[fault](r, n)
			}
			// A full disk still takes writes into the space that its log has allocated.
			r.others(n)[0].awaitShards("node "+n.name+" owns no shard", func(s shardRow) bool {
				return s.State == "homed" && s.Node != n.name
			})
			moved := time.Since(began).Round(time.Millisecond)
			r.load.awaitWrites()
			t.Logf("new owners after %s, writes to all entities after %s", moved,
				time.Since(began).Round(time.Millisecond))
			if !n.running() && len(r.nodes) > 3 {
				r.others(n)[0].awaitReplicas()
			}
			undo()
			r.awaitHealthy()
		}
	})
}
