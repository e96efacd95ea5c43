package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// 200 types on three nodes: each gets its strategy, its homes and its passes by
// itself; a node's death and a change of leader concern all of them at once, and
// after both each shard has a home on a live node, those of the living unmoved.
func TestManyTypes(t *testing.T) {
	const types, shards = 200, 3
	var out strings.Builder
	w := newWorld(&out)
	w.violate = func(format string, args ...any) { t.Fatalf(format, args...) }
	w.servers = []string{"x", "y"}
	for i, s := range w.servers {
		w.machines[s] = New(Config{Self: who(s), Seed: uint64(i)})
	}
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
		Label:     "test",
		Settings:  protocol.Settings{LeaseTTL: w.ttl.Milliseconds()},
	}})
	var regions []protocol.RegionInfo
	for i := range types {
		regions = append(regions, protocol.RegionInfo{
			Type:      sharding.TypeName(fmt.Sprintf("type-%03d", (i*7)%types)),
			NumShards: shards,
			Hosts:     true,
			Strategy:  specOf("hash"),
		})
	}
	for _, n := range []string{"a", "b", "c"} {
		node := newFakeNode(who(n))
		node.regions = regions
		w.nodes[who(n)] = node
		w.register(node, nil)
	}
	w.pass(1200 * time.Millisecond)
	for _, g := range regions {
		w.toLeader(Received{
			From:    who("b"),
			Message: &protocol.GetShardHome{Type: g.Type, Shards: []sharding.ShardID{0, 1, 2}},
		})
	}
	check := func(dead sharding.NodeID) {
		t.Helper()
		s := w.machines[w.leader].State()
		require.Len(t, s.Types(), types)
		for _, ty := range s.Types() {
			v, _ := s.Strategy(ty)
			require.Equal(t, "hash", v.Spec.Source)
			for _, r := range s.Shards(ty) {
				require.Equal(t, protocol.Homed, r.State, "%s %d", ty, r.Shard)
				require.NotEqual(t, dead, r.Owner.Node)
				if home := sharding.NodeID([]string{"a", "b", "c"}[r.Shard]); home != dead {
					require.Equal(t, home, r.Owner.Node)
					require.Equal(t, sharding.Epoch(1), r.Epoch)
				}
			}
		}
	}
	check("")
	quiet := len(w.log)
	w.pass(10 * time.Second)
	// A pass each interval and type, and the leases: nothing else is written while nothing happens.
	assert.LessOrEqual(t, len(w.log)-quiet, types*5+3*8)
	check("")
	elect("y")
	w.pass(3 * time.Second)
	check("")
	w.request(Pause{On: true}) // else hash moves the shards of the living
	w.nodes[who("c")].silent = true
	w.pass(6 * time.Second)
	check("c")
	w.same(t)
}

// A dozen types of one shard are spread over the nodes, though each is asked about by itself, and all at once: at
// first contact, when a node is drained or dies, and when the whole cluster comes back.
func TestTypesOfOneShardAreSpread(t *testing.T) {
	const types = 12
	var out strings.Builder
	w := newWorld(&out)
	w.violate = func(format string, args ...any) { t.Fatalf(format, args...) }
	w.servers = []string{"x"}
	w.machines["x"] = New(Config{Self: who("x")})
	elect := func() {
		if w.leader != "" {
			w.step(w.leader, Deposed{})
		}
		w.leader, w.term = "x", w.term+1
		w.step("x", Elected{Term: w.term})
	}
	var regions []protocol.RegionInfo
	for i := range types {
		regions = append(regions, protocol.RegionInfo{
			Type:      sharding.TypeName(fmt.Sprintf("single-%02d", i)),
			NumShards: 1,
			Hosts:     true,
			Strategy:  specOf("emptiest"),
		})
	}
	start := func(name string, supersedes ...sharding.Incarnation) {
		n := newFakeNode(who(name))
		n.regions = regions
		w.nodes[n.member] = n
		w.register(n, supersedes)
	}
	spread := func(want ...int) {
		t.Helper()
		counts := map[sharding.NodeID]int{}
		for _, ty := range w.machines["x"].State().Types() {
			r, _ := w.machines["x"].State().Shard(ty, 0)
			require.Equal(t, protocol.Homed, r.State, ty)
			counts[r.Owner.Node]++
		}
		assert.Equal(t, want, []int{counts["a"], counts["b"], counts["c"]})
	}
	die := func(names ...string) {
		for _, name := range names {
			w.nodes[who(name)].silent = true
			clear(w.nodes[who(name)].serves)
		}
	}
	elect()
	settings := protocol.Settings{LeaseTTL: w.ttl.Milliseconds()}
	w.request(CreateCluster{Body: protocol.CreateCluster{
		Version: protocol.Version, ClusterID: inc(99), Label: "test", Settings: settings}})
	for _, n := range []string{"a", "b", "c"} {
		start(n)
	}
	for _, g := range regions { // nobody may have them yet
		ask := &protocol.GetShardHome{Type: g.Type, Shards: []sharding.ShardID{0}}
		w.toLeader(Received{From: who("b"), Message: ask})
	}
	w.pass(1200 * time.Millisecond)
	spread(4, 4, 4)

	w.request(DrainNode{Node: "b", On: true})
	w.pass(time.Second)
	spread(6, 0, 6)
	w.request(DrainNode{Node: "b", On: false})

	die("c")
	w.pass(7 * time.Second)
	spread(6, 6, 0)

	die("a", "b")
	elect()
	start("c2")
	w.pass(300 * time.Millisecond)
	start("b2", inc(1))
	w.pass(600 * time.Millisecond)
	start("a2", inc(1))
	w.pass(1500 * time.Millisecond)
	spread(4, 4, 4)
}

// A strategy that takes long holds up the homes of its own type alone.
func TestSlowStrategyHoldsUpNoOtherType(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(6, "hash", "a")
	regions := []protocol.RegionInfo{
		{Type: "t", NumShards: 6, Hosts: true, Strategy: specOf("hash")},
		{Type: "u", NumShards: 6, Hosts: true, Strategy: specOf("hash")},
	}
	r.commit(r.step(Received{From: who("a"), Message: registering(regions...)}))
	r.commit(r.step(Ticked{Wall: 1000}))
	ask := func(ty sharding.TypeName, i sharding.ShardID) []AskStrategy {
		msg := &protocol.GetShardHome{Type: ty, Shards: []sharding.ShardID{i}}
		return of[AskStrategy](r.commit(r.step(Received{From: who("a"), Message: msg})))
	}
	first := ask("t", 0)
	require.Len(t, first, 1)
	require.Empty(t, ask("u", 0), "it waits for its turn")
	r.at = r.at.Add(100 * time.Millisecond)
	late := of[AskStrategy](r.commit(r.step(Ticked{Wall: 1000})))
	require.Len(t, late, 1)
	require.Equal(t, sharding.TypeName("u"), late[0].Type)

	// Its answer counts in the next question before it is in the log.
	r.step(StrategyAnswered{Ask: late[0].Ask, Homes: pluginapi.Homes{Nodes: []int{0}}})
	next := of[AskStrategy](r.step(StrategyAnswered{Ask: first[0].Ask, Failure: &StrategyFailure{Verdict: "budget"}}))
	require.Empty(t, next)
	in, _ := r.m.runs["t"].scheduler.Input()
	require.Equal(t, pluginapi.Known(2), in.Nodes[0].Load.Shards)
}
