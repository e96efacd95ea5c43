package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shadow is without effect. Two clusters live through the same; one has a shadow, in the other the same entry
// of the log ends none. All that their coordinators do is the same but for the question to the shadow itself.
func TestShadowChangesNothing(t *testing.T) {
	live := func(shadow protocol.StrategySpec) (out string, states []string, asked int) {
		var text strings.Builder
		w := newWorld(&text)
		w.servers = []string{"x", "y"}
		for i, s := range w.servers {
			w.machines[s] = New(Config{Self: who(s), Seed: uint64(i)})
		}
		see := func() {
			m := w.machines[w.leader]
			states = append(states, fmt.Sprint(m.State().Shards("t"), m.seed, m.asks, m.commands))
			asked += len(w.shadows)
			clear(w.shadows)
		}
		elect := func(s string) {
			if w.leader != "" {
				w.step(w.leader, Deposed{})
			}
			w.leader = s
			w.term++
			w.step(s, Elected{Term: w.term})
		}
		join := func(name string) {
			n := newFakeNode(who(name))
			w.nodes[n.member] = n
			n.info = protocol.NodeInfo{Address: name + ":1", Roles: []string{"compute"}, MaxWire: protocol.Version}
			n.regions = []protocol.RegionInfo{{
				Type:      "t",
				NumShards: 24,
				Hosts:     true,
				Role:      "compute",
				Strategy:  specOf("hash"),
			}}
			w.register(n, nil)
			w.pass(1100 * time.Millisecond)
			see()
		}
		contact := func() {
			var all []sharding.ShardID
			for i := range sharding.ShardID(24) {
				all = append(all, i)
			}
			w.toLeader(Received{From: who("a"), Message: &protocol.GetShardHome{Type: "t", Shards: all}})
			w.pass(3 * time.Second)
			see()
		}
		elect("x")
		w.request(CreateCluster{Body: protocol.CreateCluster{
			Version:   protocol.Version,
			ClusterID: inc(99),
			Settings:  protocol.Settings{LeaseTTL: w.ttl.Milliseconds()},
		}})
		join("a")
		w.toLeader(Requested{ID: 77, Request: SetShadow{Type: "t", Spec: shadow, Shadow: new(uint64)}})
		if shadow.Digest == [32]byte{} { // it would be done already, and the log an entry shorter
			m := w.machines["x"]
			w.commit(w.term, &protocol.Entry{
				Kind:      protocol.KindSetShadow,
				Term:      w.term,
				Now:       m.wall,
				SetShadow: &protocol.SetShadow{Type: "t", Expect: 1},
			})
			m.commands++
		}
		contact()
		join("b")
		join("c")
		contact()
		elect("y")
		contact()
		w.request(DrainNode{Node: "b", On: true})
		contact()
		w.strategy = "trap"
		w.request(DrainNode{Node: "b"})
		contact()
		w.strategy = verdictOK
		contact()
		return text.String(), states, asked
	}
	_, plain, none := live(protocol.StrategySpec{})
	_, shadowed, asked := live(specOf("fill"))
	require.Zero(t, none)
	require.Greater(t, asked, 8, "the shadow was hardly asked: the test shows nothing")
	assert.Equal(t, plain, shadowed)
}
