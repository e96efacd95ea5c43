package scheduler

import (
	"iter"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// HardLimitsOf yields the hard limits of the active policy, each with the most that it lets a member hold.
func (r *Rules) HardLimitsOf(who sharding.Member) iter.Seq2[*pluginapi.Term, uint64] {
	return func(yield func(*pluginapi.Term, uint64) bool) {
		if !r.hasLimits() {
			return
		}
		node := r.nodeOf(who)
		for k := range r.terms.Limits {
			term := &r.terms.Limits[k]
			if term.Hard && node != pluginapi.NoTarget && !yield(term, term.Nodes[node]) {
				return
			}
		}
	}
}
