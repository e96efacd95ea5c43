package scheduler

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Two shards on full workers can change places only if both stop first. The strategy moves both to no node, and notes
// in its memo where each goes. It then declines each until the other has stopped. The scheduler has three parts in it:
//
//   - It starts both moves or neither, even if that exceeds the window by one.
//   - It asks again for a declined shard as soon as a move ends (allocator.freed).
//   - It does not hold that wait against the strategy.

// exchangeAt reports whether the k-th move of a plan and the next one are an exchange.
func exchangeAt(c *Call, plan *pluginapi.Plan, k int) bool {
	return c.Input.Stoppable && len(plan.Memo) > 0 && k+1 < len(plan.Moves) &&
		plan.Moves[k].Target == pluginapi.NoTarget && plan.Moves[k+1].Target == pluginapi.NoTarget
}

// admitExchange admits both moves, or neither. They need only one free place in the batch.
func (r *rebalancer) admitExchange(b *batch, first, second Intent) {
	pair := batch{counted: true}
	r.admit(&pair, first)
	r.admit(&pair, second)
	if len(pair.admitted) == 2 && !b.full() {
		first.withNext = true
		b.add(first, r.view.Owners()[first.Shard])
		b.add(second, r.view.Owners()[second.Shard])
	}
}

// awaitsPartner reports whether a shard of an allocation has been released, while another release has yet to end.
func (s *Scheduler) awaitsPartner(c *Call, i uint32) bool {
	return c.Input.Stoppable && s.view.Released(i) &&
		slices.ContainsFunc(c.Input.Busy, func(b pluginapi.Busy) bool { return b.Target == pluginapi.NoTarget })
}

// Excuses reports whether a strategy is right to decline a shard: no candidate may take it, its size is a guess, or an
// exchange goes on.
func (s *Scheduler) Excuses(c *Call, i uint32) bool {
	return s.awaitsPartner(c, i) || s.view.constraints.IsUnmeasured(i) || !s.view.anyMayTake(i, c.choice.candidates)
}
