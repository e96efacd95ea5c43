package backup

import (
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
