package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Whatever happens: no two nodes may serve a shard at once (I1), directives carry the
// leader's term, every server's state is the same, and once all is well again every shard
// that was asked for has a home on a live node and nothing is left half done (I15).
func TestAnythingHappens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { anythingHappens(t, Mutations{}) })
}

func anythingHappens(t *rapid.T, off Mutations) {
	var out strings.Builder
	w := newWorld(&out)
	w.servers = []string{"x", "y"}
	for i, s := range w.servers {
		w.machines[s] = New(Config{Self: who(s), Seed: uint64(i), HandOffTimeout: 3 * time.Second, Off: off})
	}
	w.violate = func(format string, args ...any) { t.Fatalf(format+"\n%s", append(args, out.String())...) }
	elect := func(s string) {
		if w.leader != "" {
			w.step(w.leader, Deposed{})
		}
		w.leader, w.term = s, w.term+1
		w.step(s, Elected{Term: w.term})
	}
	elect("x")
	w.request(CreateCluster{Body: protocol.CreateCluster{
		Version:   protocol.Version,
		ClusterID: inc(99),
		Settings:  protocol.Settings{LeaseTTL: w.ttl.Milliseconds()},
	}})
	const shards = 6
	start := func(m sharding.Member) {
		n := w.nodes[m]
		if n == nil {
			n = newFakeNode(m)
			n.regions = []protocol.RegionInfo{{Type: "t", NumShards: shards, Hosts: true, Strategy: specOf("hash")}}
			w.nodes[m] = n
		}
		n.silent = false
		w.register(n, nil)
	}
	names := []string{"a", "b", "c"}
	start(who("a"))
	for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
		n := rapid.SampledFrom(names).Draw(t, "node")
		node := w.nodes[who(n)]
		shard := sharding.ShardID(rapid.IntRange(0, shards-1).Draw(t, "shard"))
		fmt.Fprintf(&out, "-- step %d at %v\n", i, time.Duration(w.now))
		switch rapid.IntRange(0, 11).Draw(t, "op") {
		case 0, 1:
			start(who(n))
		case 2:
			if node != nil {
				node.silent = true
			}
		case 3, 4:
			w.toLeader(Received{
				From:    who(n),
				Message: &protocol.GetShardHome{Type: "t", Shards: []sharding.ShardID{shard, (shard + 1) % shards}},
			})
		case 5:
			elect(rapid.SampledFrom(w.servers).Draw(t, "server"))
		case 6:
			w.request(DrainNode{Node: sharding.NodeID(n), On: rapid.Bool().Draw(t, "on")})
		case 7:
			w.request(MoveShard{Type: "t", Shard: shard, To: sharding.NodeID(n)})
		case 8:
			if node != nil {
				node.stuck = !node.stuck
			}
		case 9:
			w.strategy = rapid.SampledFrom([]string{verdictOK, "trap", verdictBudget, verdictMissing}).Draw(t,
				"verdict")
		case 10:
			w.request(SwapStrategy{Type: "t",
				Spec: specOf(rapid.SampledFrom([]string{"hash", "fill"}).Draw(t, "strategy"))})
		case 11:
			w.request(PinShard{
				Type:  "t",
				Shard: shard,
				Node:  rapid.SampledFrom([]sharding.NodeID{"a", "b", ""}).Draw(t, "pin"),
			})
		}
		w.pass(time.Duration(rapid.IntRange(0, 60).Draw(t, "tenths")) * 100 * time.Millisecond)
	}
	// All is well again.
	w.strategy = verdictOK
	for _, n := range names {
		start(who(n))
		w.nodes[who(n)].stuck = false
		w.request(DrainNode{Node: sharding.NodeID(n)})
	}
	w.pass(15 * time.Second)
	s := w.machines[w.leader].State()
	for _, rec := range s.Shards("t") {
		if rec.Epoch > 0 && rec.State != protocol.Homed {
			t.Fatalf("15 s after all faults shard %d is %s\n%s", rec.Shard, rec.State, out.String())
		}
	}
	r := w.machines[w.leader].runs["t"]
	if !r.scheduler.Idle() || len(r.driven) > 0 || len(handovers(s.Type("t"))) > 0 {
		t.Fatalf("left undone: idle: %t, %d orders, %d handovers\n%s", r.scheduler.Idle(),
			len(r.driven), len(handovers(s.Type("t"))), out.String())
	}
	if expiries := strings.Count(out.String(), NoteLeaseLapsed); expiries > 1 {
		w.pass(time.Minute) // a node whose lease keeps expiring is passed over for so long, and then gets its shards
	}
	before := allRecords(s)
	w.pass(10 * time.Second)
	require.Equal(t, before, allRecords(s), "nothing moves without a reason (I16)")
}

// Taking out the wait for leases is found by the test above: it can fail.
func TestAnythingHappensFindsTheMissingWait(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(2, "", "a")
	found := false
	for seed := range 20 {
		found = found || anythingFails(seed)
	}
	require.True(t, found)
}

// anythingFails plays leader change after leader change without the lease
// margin and says whether two nodes ever served one shard.
func anythingFails(seed int) (failed bool) {
	var out strings.Builder
	w := newWorld(&out)
	w.servers = []string{"x"}
	w.machines["x"] = New(Config{Self: who("x"), Seed: uint64(seed), Off: Mutations{LeaseMargin: true}})
	w.violate = func(string, ...any) { failed = true }
	w.leader, w.term = "x", 1
	w.step("x", Elected{Term: 1})
	w.request(CreateCluster{Body: protocol.CreateCluster{
		Version:   protocol.Version,
		ClusterID: inc(99),
		Settings:  protocol.Settings{LeaseTTL: w.ttl.Milliseconds()},
	}})
	for _, n := range []string{"a", "b"} {
		w.nodes[who(n)] = newFakeNode(who(n))
		w.nodes[who(n)].regions = []protocol.RegionInfo{{Type: "t", NumShards: 4, Hosts: true,
			Strategy: specOf("hash")}}
		w.register(w.nodes[who(n)], nil)
	}
	w.pass(1200 * time.Millisecond)
	w.toLeader(Received{
		From:    who("a"),
		Message: &protocol.GetShardHome{Type: "t", Shards: []sharding.ShardID{0, 1, 2, 3}},
	})
	w.pass(2 * time.Second)
	w.nodes[who("b")].silent = true
	w.pass(time.Duration(seed) * 100 * time.Millisecond)
	w.step("x", Deposed{})
	w.term++
	w.step("x", Elected{Term: 2})
	w.pass(3 * time.Second)
	return failed
}
