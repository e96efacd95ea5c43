package region

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// An ask waits for the failover of an owner without a stream, unless this node is partitioned from that owner.
func TestAPartitionedNodeRefusesAsksForAnUnreachableOwner(t *testing.T) {
	self, owner := member("a"), member("b")
	for down, refusals := range map[Event]int{PeerUnreachable{owner}: 1, PeerDown{owner}: 0} {
		r := New(Config{Self: self, Type: "t", NumShards: 1, Hosts: true})
		at := sharding.Instant(time.Second)
		records := []protocol.ShardRecord{{State: protocol.Homed, Owner: owner, Epoch: 1}}
		r.Step(at, session.MapChanged{Records: records})
		r.Step(at, down)
		r.Step(at, session.PartitionChanged{Members: []sharding.Member{self}})
		r.Submit(at, &Submitted{Mode: protocol.Tell, Entity: "e"}, nil)
		r.Submit(at, &Submitted{Mode: protocol.Ask, Ask: 7, Entity: "e", Deadline: at.Add(time.Minute)}, nil)
		for _, c := range r.Step(at.Add(time.Millisecond), Ticked{}) {
			if c, ok := c.(ReplyLocal); ok && c.Reply.Status == protocol.StatusUnavailable {
				refusals--
			}
		}
		assert.Zero(t, refusals, "%T", down)
		assert.Equal(t, protocol.Tell, r.shards[0].unsent[0].Mode)
	}
}
