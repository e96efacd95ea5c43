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
		*b = budget{strategy: strategy}
	}
}

// measureBudget takes the sizes of the shards from the input of a call.
func (s *Scheduler) measureBudget(c *Call) {
	s.budget.follow(c.Seq)
	if s.view.IsProxy() {
		s.measureConnections(c.Input)
		return
	}
	sizes := c.Input.Load.Bytes
	s.budget.sizes = sizes
	s.budget.Measure(time.Duration(s.view.Now()), s.group.CopyBudget, sizes)
	s.budget.unsized = s.group.CopyBudget > 0 &&
		!slices.ContainsFunc(sizes, func(size uint64) bool { return size != pluginapi.UnknownBytes })
}

// measureConnections gives the shards of a proxy type sizes that stand for their connections.
func (s *Scheduler) measureConnections(in *pluginapi.Snapshot) {
	b, hosts := &s.budget, map[string]bool{}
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
	b.Measure(time.Duration(s.view.Now()), s.group.CopyBudget, sizes)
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

// needsCopy reports whether an intent has a target, which lacks the shard's state.
func (s *Scheduler) needsCopy(in *Intent) bool {
	shard := s.view.Shard(in.Shard)
	return !in.Target.IsZero() && shard.HasState && !shard.Copies.Has(s.view.NodeOf(in.Target).Store)
}

// isCharged reports whether an intent draws on the budget. A copy without a target is charged when it has one.
func (s *Scheduler) isCharged(in *Intent) bool {
	if s.view.IsProxy() {
		return in.Cause == Rebalance && !s.ownerOf(in.Shard).Drains
	}
	return in.Role == Standby || s.needsCopy(in) && !s.ownerOf(in.Shard).Drains
}

// affords charges an intent, or records its deferral.
func (s *Scheduler) affords(b *decision.CopyBudget, in *Intent) bool {
	if !s.isCharged(in) {
		return true
	}
	if s.budget.unsized {
		return false
	}
	wait := b.Take(time.Duration(s.view.Now()), in.Shard)
	if wait == 0 {
		return true
	}
	if s.budget.deferred == nil {
		s.budget.deferred = map[uint32]deferral{}
	}
	s.budget.deferred[in.Shard] = deferral{in.Target.Node, in.Role, s.view.Now().Add(wait)}
	return false
}

// chargeCopies charges the moves that are about to start, and removes those that have to wait. All have the same
// guards.
func (s *Scheduler) chargeCopies(intents []Intent) []Intent {
	if len(intents) == 0 || policies[intents[0].Cause].guards&copyBudget == 0 {
		return intents
	}
	b := &s.budget
	intents = slices.DeleteFunc(intents, func(in Intent) bool { return !s.affords(&b.CopyBudget, &in) })
	for k := range intents {
		if s.isCharged(&intents[k]) {
			if b.charged == nil {
				b.charged = map[uint32]bool{}
			}
			b.charged[intents[k].Shard] = true
		}
	}
	s.warnDeferred()
	return intents
}

// copyEnded refunds what an aborted move had no time to send. Otherwise a target that refuses every copy would use up
// the budget of all others.
func (s *Scheduler) copyEnded(i uint32, took time.Duration, aborted bool) {
	if b := &s.budget; aborted && b.charged[i] && s.group.CopyRate > 0 {
		b.Refund(time.Duration(s.view.Now()), i, float64(s.group.CopyRate)*took.Seconds())
	}
	delete(s.budget.charged, i)
}

func (s *Scheduler) warnDeferred() {
	if b, now := &s.budget, s.view.Now(); len(b.deferred) > 0 && now >= b.warnAt {
		b.warnAt = now.Add(warnDeferredEvery)
		who, advice := "the strategy of "+string(s.view.Name()), "check that it does not oscillate"
		if l := s.colocation.leading; l != nil {
			who = string(s.view.Name())
			advice = fmt.Sprintf("wait until it has followed %s", l.view.Name())
		}
		s.view.Note(Note{Kind: NoteCopiesDeferred, Warning: true, Count: len(b.deferred), Text: fmt.Sprintf(
			"%s has used up its copy budget, which defers %s: %s, or raise sharding.copy_budget",
			who, Count(len(b.deferred), "move"), advice)})
	}
}

// LastRebalance returns the reason that the strategy gave for its last plan, and describes the shard's move if the copy
// budget deferred it.
func (s *Scheduler) LastRebalance(i uint32) (reason, deferred string) {
	if seq, _ := s.view.Strategy(); s.budget.strategy != seq {
		return "", ""
	}
	if d, is := s.budget.deferred[i]; is {
		deferred = fmt.Sprintf("the copy budget is used up: %s to %s waits for at least %s", d.role.move(), d.to,
			max(d.until.Sub(s.view.Now()), time.Second).Round(time.Second))
	}
	return s.budget.reason, deferred
}
