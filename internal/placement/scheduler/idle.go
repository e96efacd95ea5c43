package scheduler

import "slices"

// StrategyIdle reports whether the strategy has nothing to decide until something changes: no shard can be allocated,
// and no rebalance can begin.
func (s *Scheduler) StrategyIdle() bool {
	v := s.view
	if s.call != nil || s.canAllocate() {
		return false
	}
	hasOwner := slices.ContainsFunc(v.Owners(), func(slot uint32) bool { return slot != 0 })
	isHeld := v.isPaused(Rebalance) || v.Resharding()
	return !hasOwner || isHeld || len(s.hosts.candidates) == 0
}

// canAllocate reports whether a shard that needs an owner has a candidate.
func (s *Scheduler) canAllocate() bool {
	seen := map[int]bool{}
	for i := range s.allocator.pending { // unordered: any one will do
		class := s.view.ClassOf(i)
		if !seen[class] && len(s.hosts.ofClass(Allocation, class)) > 0 {
			return true
		}
		seen[class] = true
	}
	return false
}
