package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node that ends hands over its 5 000 shards a few hundred at a time: each question for homes takes a look at all
// shards of the type, and so it must not follow the end of each move.
func TestADrainAsksForManyHomesAtOnce(t *testing.T) {
	const shards = 10_000
	r := newRig(t, Config{})
	r.cluster(shards, "hash", "a", "b")
	all := make([]sharding.ShardID, shards)
	for i := range all {
		all[i] = sharding.ShardID(i)
	}
	var owned int
	r.answer(r.contact("a", all...))
	for _, rec := range r.m.State().Shards("t") {
		if rec.Owner == who("b") {
			owned++
		}
	}
	require.Greater(t, owned, shards/3)

	out := r.answer(r.commit(r.step(Received{From: who("b"), Message: &protocol.Stopping{Drain: true}})))
	asks, most, left := len(of[AskStrategy](out)), 0, owned
	for left > 0 {
		r.at = r.at.Add(20 * time.Millisecond)
		more := r.answer(r.commit(r.step(Ticked{Wall: 1})))
		asks += len(of[AskStrategy](more))
		out = append(out, more...)
		var orders []*protocol.HandOff
		for _, s := range of[Send](out) {
			if h, ok := s.Message.(*protocol.HandOff); ok {
				orders = append(orders, h)
			}
		}
		require.NotEmpty(t, orders, "%d shards are left", left)
		most = max(most, len(orders))
		out = nil
		for _, h := range orders { // repeats of those that have ended change nothing
			rec, _ := r.m.State().Shard("t", h.Shard)
			if rec.Owner != who("b") || rec.Epoch != h.Epoch {
				continue
			}
			left--
			more := r.answer(r.commit(r.step(Received{From: who("b"), Message: &protocol.HandOffComplete{
				Type:  "t",
				Shard: h.Shard,
				Epoch: h.Epoch,
			}})))
			asks += len(of[AskStrategy](more))
			out = append(out, more...)
		}
	}
	assert.LessOrEqual(t, most, scheduler.LeavingTogether)
	assert.LessOrEqual(t, asks, 2+owned/(scheduler.LeavingTogether/2), "questions")
}

func TestADrainDoesNotWaitForTheCopiesOfAnother(t *testing.T) {
	k := newKeepers(t, 3300, 0, "a", "b", "c")
	for _, node := range []sharding.NodeID{"a", "b"} {
		require.Empty(t, k.ask(DrainNode{Node: node, On: true}).Err)
	}
	k.at = k.at.Add(3 * time.Second)
	k.do(Ticked{Wall: 1})
	leaving := map[sharding.NodeID]int{}
	for _, s := range k.shards() {
		if !s.Target.IsZero() {
			leaving[s.Owner.Node]++
		}
	}
	assert.Greater(t, leaving["a"], scheduler.LeavingTogether/2)
	assert.Greater(t, leaving["b"], scheduler.LeavingTogether/2)
}
