package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestFailingTargetBlocksNoDrain(t *testing.T) {
	k := newKeepers(t, 8, 0, "a", "b")
	k.add("c")
	k.tick(2, 3*time.Second)
	failed := 0
	for _, s := range k.shards() {
		if s.Copies.Joiner() == diskOf("c") {
			giveUp := request(s, s.Copies.Set...)
			giveUp.Message.(*protocol.ChangeSets).Changes[0].Failed = diskOf("c")
			k.do(giveUp)
			failed++
		}
	}
	require.NotZero(t, failed)
	require.Empty(t, k.ask(DrainNode{Node: "a", On: true}).Err)
	k.settle()
	assert.Equal(t, slices.Repeat([]sharding.NodeID{"b"}, 8), k.owners())
	k.passes(2)
	assert.Contains(t, k.owners(), sharding.NodeID("c"), "it is tried again")
}

func TestFlappingNodeGetsItsShardsBackLater(t *testing.T) {
	k := newKeepers(t, 6, 2, "a", "b", "c")
	before := k.owners()
	for lapses := range 2 {
		k.m.schedulers.LeaseExpired(who("b"), k.m.at)
		k.stop()
		k.settle()
		k.add("b")
		k.settle()
		k.settle()
		assert.Equal(t, lapses == 0, slices.Contains(k.owners(), "b"))
	}
	k.passes(1)
	assert.Equal(t, before, k.owners())
}

func TestNewStandbysAvoidANearlyFullDisk(t *testing.T) {
	k := newKeepers(t, 12, 0, "a")
	k.ask(Pause{On: true})
	k.add("b")
	k.add("c")
	k.passes(1)
	full := &protocol.NodeLoad{Disk: new(uint64(950)), DiskFree: new(uint64(1 << 30))}
	k.do(Received{who("b"), &protocol.Renew{Load: full}})
	k.region.Standby = 1
	k.add("a")
	k.passes(1)
	assert.Equal(t, map[sharding.NodeID]int{"c": 12}, k.standbyCounts())
}
