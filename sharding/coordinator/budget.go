package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/placement"
	"github.com/droverhq/drover/sharding/protocol"
)

// The moves of owners and standbys that a strategy plans in a rebalance draw on its type's copy budget. A plan is
// cut to what the budget allows, and each move is charged when it begins, because the rest may be dropped. A
// deferred move is not remembered: the strategy plans it again if it still wants it. Moves to an in-sync replica are
// free, and drains, evacuations, repairs and operators' moves do not come here.
//
// The budget is not replicated. A new leader starts with a full one, and so does a new strategy, which may have to
// undo what its predecessor did.

// noteDeferredEvery limits the warnings about a type's budget.
const noteDeferredEvery = time.Minute

// budgeting is a type's copy budget, and what became of its last rebalance.
type budgeting struct {
	placement.CopyBudget
	seq      uint64 // of the strategy
	reason   string // of its last plan
	unsized  bool   // no size was known for that plan, so its copies cannot be charged
	deferred map[uint32]deferral
	charged  map[uint32]bool  // shards whose owner's move is being copied at the budget's expense
	noteAt   sharding.Instant // no warning before
}

// deferral is a move that the budget has refused.
type deferral struct {
	to      sharding.NodeID
	standby bool
	until   sharding.Instant
}

// rebalanced takes a strategy's valid plan, as far as the budget allows.
func (m *Machine) rebalanced(r *run, t *typeState, a *asking, plan pluginapi.Plan, record [32]byte) {
	b := &r.budget
	if b.seq != a.seq {
		*b = budgeting{seq: a.seq}
	}
	b.reason, b.deferred = clip(plan.Reason), nil
	if t.keepsState() && len(plan.Moves)+len(plan.Standbys) > 0 {
		b.Measure(time.Duration(m.at), m.cfg.CopyBudget, a.input.Load.Bytes)
		b.unsized = m.cfg.CopyBudget > 0 &&
			!slices.ContainsFunc(a.input.Load.Bytes, func(size uint64) bool { return size != pluginapi.UnknownBytes })
	}
	trial := b.CopyBudget
	plan.Moves = slices.DeleteFunc(slices.Clone(plan.Moves), func(mv pluginapi.Move) bool {
		p := protocol.Move{
			Shard: sharding.ShardID(mv.Shard), From: m.state.slots[t.owner[mv.Shard]].member,
			Target: a.memberAt(mv.Target),
		}
		skipped := m.isResting(r, mv.Shard) || m.postpones(r, t, p) // it must not take the place of one that can begin
		return !skipped && !m.affordsMove(r, t, &trial, mv.Shard, p.Target)
	})
	plan.Standbys = slices.DeleteFunc(slices.Clone(plan.Standbys), func(mv pluginapi.StandbyMove) bool {
		return m.mayMoveStandby(r, t, mv.Shard, m.standbyMoveOf(a, mv)) &&
			!m.affords(r, &trial, mv.Shard, deferral{to: a.members[mv.To].Node, standby: true})
	})
	// Only some moves of standbys are taken, and those begin at once.
	taken := func(i uint32) bool { _, is := r.copying.standbys.moves[i]; return is }
	var fresh []uint32
	for _, mv := range plan.Standbys {
		if !taken(mv.Shard) {
			fresh = append(fresh, mv.Shard)
		}
	}
	m.standbysPlanned(r, t, a, plan, true)
	slices.Sort(fresh)
	for _, i := range slices.Compact(fresh) {
		if taken(i) {
			b.Take(time.Duration(m.at), i)
		}
	}
	m.planned(r, t, a, plan, record)
	m.noteDeferred(r, t)
}

// chargeCopies charges the moves of a rebalance that are about to begin, and removes those that have to wait.
func (m *Machine) chargeCopies(r *run, t *typeState, moves []protocol.Move) []protocol.Move {
	moves = slices.DeleteFunc(moves, func(mv protocol.Move) bool {
		return !m.affordsMove(r, t, &r.budget.CopyBudget, uint32(mv.Shard), mv.Target)
	})
	if r.budget.charged == nil {
		r.budget.charged = map[uint32]bool{}
	}
	for _, mv := range moves {
		if i := uint32(mv.Shard); m.isBudgeted(t, i, mv.Target) {
			r.budget.charged[i] = true
		}
	}
	m.noteDeferred(r, t)
	return moves
}

// copyEnded refunds what an aborted move had no time to send. Otherwise a target that refuses every copy would use up
// the budget of all others.
func (m *Machine) copyEnded(r *run, i uint32, took time.Duration, aborted bool) {
	if b := &r.budget; aborted && b.charged[i] && m.cfg.CopyRate > 0 {
		b.Refund(time.Duration(m.at), i, float64(m.cfg.CopyRate)*took.Seconds())
	}
	delete(r.budget.charged, i)
}

// needsCopy says that a move has a target, which lacks the shard's state.
func (s *State) needsCopy(t *typeState, i uint32, to sharding.Member) bool {
	return !to.IsZero() && t.storeOf(i) != 0 && !t.copies[i].Has(s.storeAt(s.lookup[to]))
}

// isBudgeted says that the move of a shard's owner is not free. One without a target is charged when it has one.
func (m *Machine) isBudgeted(t *typeState, i uint32, to sharding.Member) bool {
	reg := m.state.slots[t.owner[i]].reg
	return m.state.needsCopy(t, i, to) && (reg == nil || !reg.drains(t.name))
}

// affordsMove charges the move of a shard's owner, unless it is free.
func (m *Machine) affordsMove(r *run, t *typeState, b *placement.CopyBudget, i uint32, to sharding.Member) bool {
	return !m.isBudgeted(t, i, to) || m.affords(r, b, i, deferral{to: to.Node})
}

// affords charges the copy of a shard, or records its deferral.
func (m *Machine) affords(r *run, b *placement.CopyBudget, i uint32, d deferral) bool {
	if r.budget.unsized { // until the first report to a new leader
		return false
	}
	wait := b.Take(time.Duration(m.at), i)
	if wait == 0 {
		return true
	}
	if r.budget.deferred == nil {
		r.budget.deferred = map[uint32]deferral{}
	}
	d.until = m.at.Add(wait)
	r.budget.deferred[i] = d
	return false
}

func (m *Machine) noteDeferred(r *run, t *typeState) {
	if b := &r.budget; len(b.deferred) > 0 && m.at >= b.noteAt {
		b.noteAt = m.at.Add(noteDeferredEvery)
		m.note(Note{Kind: NoteCopiesDeferred, Level: Warn, Type: t.name, Count: len(b.deferred), Text: fmt.Sprintf(
			"the strategy of %s has used up its copy budget, which defers %s: check that it does not oscillate, or "+
				"raise sharding.copy_budget", t.name, count(len(b.deferred), "move"))})
	}
}

// LastRebalance returns the reason that a type's strategy gave for its last plan in this term, and describes the
// shard's move if the copy budget deferred it. Both are empty before cluster version 8.
func (m *Machine) LastRebalance(name sharding.TypeName, shard sharding.ShardID) (reason, deferred string) {
	r, t := m.runs[name], m.state.typeAt(name)
	if r == nil || t == nil || r.budget.seq != t.strategy.seq || m.state.version < protocol.VersionOfSaturation {
		return "", ""
	}
	if d, is := r.budget.deferred[uint32(shard)]; is {
		what := "its move"
		if d.standby {
			what = "the move of its standby"
		}
		deferred = fmt.Sprintf("the copy budget is used up: %s to %s waits for at least %s", what, d.to,
			max(d.until.Sub(m.at), time.Second).Round(time.Second))
	}
	return r.budget.reason, deferred
}
