package scheduler

import (
	"slices"
)

// reallocator is the source for the moves of a plan that have no target.
type reallocator struct {
	env

	shards []uint32 // with state, which the strategy wants moved without saying where; ascending
}

func (r *reallocator) add(shards []uint32) {
	r.shards = append(r.shards, shards...)
	slices.Sort(r.shards)
}

// run asks the strategy for the targets of as many shards as one call takes, and forgets the others.
func (r *reallocator) run() {
	if r.moves.deciding || len(r.shards) == 0 {
		return
	}
	shards := r.shards[:min(len(r.shards), r.view.shardsPerCall(), r.newBatch(Reallocation).capacity)]
	r.shards = nil
	if len(shards) > 0 && !r.view.isPaused(Reallocation) && len(r.hosts.candidates) > 0 && r.view.hasModule() {
		r.askForOwners(Reallocation, shards)
	}
}
