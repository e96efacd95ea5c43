package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func (k *keepers) refuse(on bool, nodes ...string) {
	for _, n := range nodes {
		load := &protocol.NodeLoad{State: &protocol.StateLoad{Refuses: on}}
		k.do(Received{who(n), &protocol.Renew{Seq: 1, Load: load}})
	}
	k.settle()
}

// candidatesOf returns the candidates that the leader acts on, which must be those that a strategy sees.
func (k *keepers) candidatesOf(t *testing.T, name sharding.TypeName) (nodes string) {
	typ := k.m.state.Type(name)
	r := k.m.run(typ)
	in, members := r.scheduler.Input()
	require.Len(t, in.Candidates, len(r.scheduler.Candidates()))
	for i, c := range r.scheduler.Candidates() {
		require.Equal(t, c, members[in.Candidates[i]])
		nodes += string(c.Node)
	}
	return nodes
}

// replicasOn counts the shards that a node owns, and those of which it has a replica.
func (k *keepers) replicasOn(node sharding.NodeID) (owned, kept int) {
	for _, s := range k.shards() {
		if s.Owner.Node == node {
			owned++
		}
		if s.Owner.Node == node || s.Copies.Has(diskOf(node)) {
			kept++
		}
	}
	return owned, kept
}

func TestAFullNodeIsNoCandidate(t *testing.T) {
	k := newKeepers(t, 12, 1, "a", "b", "c")
	before := k.shards()
	k.refuse(true, "c")
	require.Equal(t, "ab", k.candidatesOf(t, "t"))
	require.Equal(t, before, k.shards(), "it keeps its shards and standbys")

	k.refuse(true, "a", "b")
	require.Equal(t, "abc", k.candidatesOf(t, "t"), "if all are full, shards still get owners")
	k.refuse(false, "a")
	require.Equal(t, "a", k.candidatesOf(t, "t"))
	k.ask(Pause{On: true})
	k.lead(2)
	require.Equal(t, "abc", k.candidatesOf(t, "t"), "a new leader has no reports")
}

func TestOtherTypesUseAFullNode(t *testing.T) {
	k := newKeepers(t, 2, 0)
	k.region.Persistence = "postgres"
	k.add("a")
	k.add("b")
	k.settle()
	k.refuse(true, "b")
	require.Equal(t, "ab", k.candidatesOf(t, "t"))
}

func TestADrainAvoidsAFullNode(t *testing.T) {
	k := newKeepers(t, 12, 1, "a", "b", "c", "d")
	k.refuse(true, "d")
	owned, kept := k.replicasOn("d")
	k.ask(DrainNode{Node: "a", On: true})
	k.settle()
	left, _ := k.replicasOn("a")
	require.Zero(t, left)
	ownedNow, keptNow := k.replicasOn("d")
	require.Equal(t, owned, ownedNow)
	require.LessOrEqual(t, keptNow, kept)

	k.ask(DrainNode{Node: "d", On: true})
	k.settle()
	left, _ = k.replicasOn("d")
	require.Zero(t, left, "a full node can be drained")
}

func TestAFullNodeServesItsLastReplicas(t *testing.T) {
	for _, drain := range []bool{false, true} {
		k := newKeepers(t, 12, 1, "a", "b", "c")
		k.refuse(true, "c")
		var last []sharding.ShardID
		for _, s := range k.shards() {
			if s.Owner.Node == "a" && s.Copies.Has(diskOf("c")) {
				last = append(last, s.Shard)
			}
		}
		require.NotEmpty(t, last)
		k.do(Received{who("a"), &protocol.Stopping{Drain: drain}})
		for _, i := range last {
			if s := k.shards()[i]; drain {
				require.Equal(t, who("c"), s.Target)
			} else {
				require.Equal(t, who("c"), s.Owner)
			}
		}
	}
}
