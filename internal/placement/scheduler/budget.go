package scheduler

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Causes with the guard copyBudget draw on their type's copy budget. A plan is cut to what a trial copy of the budget
// allows, and each move is charged when it starts, because the rest may be discarded. A deferred move is not
// remembered: its source wants it again later, or does not. A move to an in-sync replica is free, and so is one from a
// draining node.
//
// A proxy type copies nothing, so the moves of its rebalances are charged by the connections that they close. Each
// new candidate refills its budget, so that a join or a restart is never held up.
//
// The budget is not replicated. A new leader starts with a full one, and so does a new strategy, which may have to
// undo what its predecessor did.

const (
	warnDeferredEvery = time.Minute
	// connectionSize is the bytes that a connection counts as. The smallest budget is then that of minConnections.
	connectionSize, minConnections = 256 << 10, 1024
)

// budget is a type's copy budget, and what became of its last rebalance.
type budget struct {
	view       *View
	colocation *colocation

	decision.CopyBudget
	strategy uint64   // its number
	reason   string   // of its last plan
	unsized  bool     // no size is known yet, so no copy can be charged
	sizes    []uint64 // of the shards, when it was last measured
	deferred map[uint32]deferral
	charged  map[uint32]bool // shards whose owner's move is being copied at the budget's expense
	warnAt   sharding.Instant
	hosts    map[string]bool // of a proxy type: the candidates' processes when it was last measured

	measureAt sharding.Instant // when the sizes of a follower are out of date
}

// deferral is a move that the budget has refused.
type deferral struct {
	to    sharding.NodeID
	role  Role
	until sharding.Instant
}

// follow gives a new strategy a full budget.
func (b *budget) follow(strategy uint64) {
	if b.strategy != strategy {
		*b = budget{view: b.view, colocation: b.colocation, strategy: strategy}
	}
}

// measure takes the sizes of the shards from the input of a call.
func (b *budget) measure(c *Call) {
	b.follow(c.Seq)
	if b.view.IsProxy() {
		b.measureConnections(c.Input)
		return
	}
	sizes := c.Input.Load.Bytes
	b.sizes = sizes
	b.Measure(time.Duration(b.view.Now()), b.view.config.CopyBudget, sizes)
	b.unsized = b.view.config.CopyBudget > 0 &&
		!slices.ContainsFunc(sizes, func(size uint64) bool { return size != pluginapi.UnknownBytes })
}

// measureConnections gives the shards of a proxy type sizes that stand for their connections.
func (b *budget) measureConnections(in *pluginapi.Snapshot) {
	hosts := map[string]bool{}
	for _, n := range in.Candidates {
		id := in.Nodes[n].Name + " " + in.Nodes[n].Incarnation
		hosts[id] = true
		if !b.hosts[id] {
			b.CopyBudget = decision.CopyBudget{}
		}
	}
	sizes := make([]uint64, len(in.Owners))
	prices, total := MovePrices(&in.Load, len(sizes))
	for i, price := range prices { // as shares, so that what was spent at a peak does not block moves after it
		sizes[i] = uint64(math.Ceil(price * connectionSize * min(minConnections/total, 1)))
	}
	b.hosts = hosts
	b.Measure(time.Duration(b.view.Now()), b.view.config.CopyBudget, sizes)
}

// MovePrices returns the price of each shard's move if that copies nothing, and their sum. It is the shard's
// connections, or their mean if those are unknown. If no shard has any, each price is 1.
func MovePrices(load *pluginapi.ShardLoads, shards int) (prices []float64, total float64) {
	connections, known := load.Metric(pluginapi.MetricConnections), 0.0
	for _, n := range connections {
		if n != pluginapi.UnknownLoad {
			total, known = total+float64(n), known+1
		}
	}
	if total == 0 {
		return slices.Repeat([]float64{1}, shards), float64(shards)
	}
	prices = slices.Repeat([]float64{total / known}, shards)
	for i, n := range connections {
		if n != pluginapi.UnknownLoad {
			prices[i] = float64(n)
		}
	}
	return prices, total / known * float64(shards)
}

// isCharged reports whether an intent draws on the budget.
func (v *View) isCharged(in *Intent) bool { return v.kind().charged(v, *in) }

// chargesCopy is isCharged for a type that may have state. A copy without a target is charged when it has one.
func (v *View) chargesCopy(in Intent) bool {
	return in.Role == Standby || v.needsCopy(&in) && !v.ownerOf(in.Shard).Drains
}

// chargesConnections is isCharged for a proxy type.
func (v *View) chargesConnections(in Intent) bool {
	return in.Cause == Rebalance && !v.ownerOf(in.Shard).Drains
}

// affords charges an intent, or records its deferral.
func (b *budget) affords(from *decision.CopyBudget, in *Intent) bool {
	if !b.view.isCharged(in) {
		return true
	}
	if b.unsized {
		return false
	}
	wait := from.Take(time.Duration(b.view.Now()), in.Shard)
	if wait == 0 {
		return true
	}
	if b.deferred == nil {
		b.deferred = map[uint32]deferral{}
	}
	b.deferred[in.Shard] = deferral{in.Target.Node, in.Role, b.view.Now().Add(wait)}
	return false
}

// chargeCopies charges the moves that are about to start, and removes those that have to wait. All have the same
// guards.
func (b *budget) chargeCopies(intents []Intent) []Intent {
	if len(intents) == 0 || sourceRules[intents[0].Cause].guards&copyBudget == 0 {
		return intents
	}
	intents = slices.DeleteFunc(intents, func(in Intent) bool { return !b.affords(&b.CopyBudget, &in) })
	for k := range intents {
		if b.view.isCharged(&intents[k]) {
			if b.charged == nil {
				b.charged = map[uint32]bool{}
			}
			b.charged[intents[k].Shard] = true
		}
	}
	b.warnDeferred()
	return intents
}

// copyEnded refunds what an aborted move had no time to send. Otherwise a target that refuses every copy would use up
// the budget of all others.
func (b *budget) copyEnded(i uint32, took time.Duration, aborted bool) {
	if aborted && b.charged[i] && b.view.config.CopyRate > 0 {
		b.Refund(time.Duration(b.view.Now()), i, float64(b.view.config.CopyRate)*took.Seconds())
	}
	delete(b.charged, i)
}

func (b *budget) warnDeferred() {
	if now := b.view.Now(); len(b.deferred) > 0 && now >= b.warnAt {
		b.warnAt = now.Add(warnDeferredEvery)
		who, advice := "the strategy of "+string(b.view.Name()), "check that it does not oscillate"
		if l := b.colocation.leading; l != nil {
			who = string(b.view.Name())
			advice = fmt.Sprintf("wait until it has followed %s", l.view.Name())
		}
		b.view.Note(Note{Kind: NoteCopiesDeferred, Warning: true, Count: len(b.deferred), Text: fmt.Sprintf(
			"%s has used up its copy budget, which defers %s: %s, or raise sharding.copy_budget",
			who, Count(len(b.deferred), "move"), advice)})
	}
}
