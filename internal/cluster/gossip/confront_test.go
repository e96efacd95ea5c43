package gossip

import (
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Word of one node of another cluster, which gossip refuses, is enough: both nodes learn who the other is, so that each
// can judge.
func TestRefusedWordIsFollowedUp(t *testing.T) { bubble.Test(t, testRefusedWordIsFollowedUp) }

func testRefusedWordIsFollowedUp(t *testing.T) {
	met := map[string]chan []Member{"a": make(chan []Member, 9), "b": make(chan []Member, 9)}
	of := func(name string) *Cluster {
		c, _ := open(t, name, func(c *Config) {
			c.Info.ClusterID = sharding.NewIncarnation()
			c.OnStranger = func(its []Member) { met[name] <- its }
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	a, b := of("a"), of("b")
	heard := *b.serf.Memberlist().LocalNode()
	heard.State = memberlist.StateAlive
	require.Error(t, guard{a}.NotifyAlive(&heard))
	for name, other := range map[string]*Cluster{"a": b, "b": a} {
		its := <-met[name]
		require.Len(t, its, 1)
		require.Equal(t, other.Addr(), its[0].Gossip)
	}
}
