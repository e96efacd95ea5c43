package backup

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func TestTypeWhoseNodeIsAwayIsNotRemoved(t *testing.T) {
	a, b, cart := sharding.Member{Node: "a"}, sharding.Member{Node: "b"}, []sharding.TypeName{"cart"}
	shards := []protocol.ShardRecord{{}, {State: protocol.Waiting, Source: a}}
	removed := func(members ...protocol.MemberRecord) bool { return isRemoved("cart", shards, members) }
	assert.True(t, removed(protocol.MemberRecord{Member: a}))
	assert.False(t, removed(protocol.MemberRecord{Member: b}))
	assert.False(t, removed(protocol.MemberRecord{Member: a}, protocol.MemberRecord{Member: b, Hosts: cart}))
	assert.False(t, removed(protocol.MemberRecord{Member: a, Proxies: cart}))
}

func TestAbsentNodesAreNamed(t *testing.T) {
	members := []protocol.MemberRecord{{Member: sharding.Member{Node: "a"}}}
	servers := []protocol.PutServer{{Member: sharding.Member{Node: "b"}}, {Member: sharding.Member{Node: "c"}}}
	assert.Empty(t, absentNodes([]sharding.NodeID{"a"}, nil, members))
	v := Survey{Absent: absentNodes([]sharding.NodeID{"a", "c", "d"}, servers, members)}
	assert.ErrorContains(t, v.namingAbsent("cart", errors.New("it has no home")), "an absent node may: b, c, d")
}
