package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A member that is up and that the coordinator does not know is joining at first. Later it is told once, on the leader
// alone, and each node warns of it for as long as that lasts.
func TestUnheard(t *testing.T) {
	leader := gossip.Member{Name: "a", Status: gossip.Up}
	silent := gossip.Member{Name: "b", Status: gossip.Up}
	second := func(s int) time.Time { return time.Unix(int64(s), 0) }
	sight := func(s int, registered ...gossip.Member) observation {
		v := observation{
			At:      second(s),
			Self:    leader.Identity(),
			Leader:  leader.Identity(),
			Members: []gossip.Member{leader, silent},
		}
		for _, m := range registered {
			v.Registered = append(v.Registered, protocol.MemberRecord{Member: m.Identity()})
		}
		return v
	}
	var o connectivity
	assert.Empty(t, o.Note(sight(0, leader)))
	assert.Empty(t, o.Note(sight(4, leader)), "it may be joining")
	assert.Empty(t, o.Unheard("a", second(4)))
	assert.Len(t, o.Note(sight(5, leader)), 1)
	assert.Empty(t, o.Note(sight(6, leader)), "that was told")
	assert.Contains(t, o.Unheard("a", second(7))[0], "node b is up, and the coordinator, node a, has not heard from "+
		"it for 7s")
	assert.Empty(t, o.Note(sight(8, leader, silent)))
	assert.Empty(t, o.Unheard("a", second(8)))
	assert.Empty(t, o.Note(sight(20, leader)))
	assert.Len(t, o.Note(sight(25, leader)), 1, "it was lost again")

	follower := sight(30, leader)
	follower.Self = sharding.Member{Node: "c"}
	assert.Empty(t, o.Note(follower))
	assert.Empty(t, o.Unheard("a", second(90)), "this node's own list may be old")
}

// How long there has been no leader counts from the last one, or from the start.
func TestLeaderlessFor(t *testing.T) {
	var o connectivity
	start := time.Unix(0, 0)
	assert.Zero(t, o.LeaderlessFor(start))
	o.Note(observation{At: start})
	assert.Equal(t, time.Minute, o.LeaderlessFor(start.Add(time.Minute)))
	o.Note(observation{At: start.Add(time.Minute), Leader: sharding.Member{Node: "a"}})
	o.Note(observation{At: start.Add(2 * time.Minute)})
	assert.Equal(t, time.Minute, o.LeaderlessFor(start.Add(2*time.Minute)))
}
