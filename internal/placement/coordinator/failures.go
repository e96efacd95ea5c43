package coordinator

import (
	"cmp"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
)

// A strategy that fails soon after a swap is rolled back, because the swap is the likely cause. One that has been
// working has more likely been outgrown by the cluster, and its predecessor would rearrange all shards for no gain. So
// it stays active: its failed rebalances move nothing, and its failed allocations fall back to the hash. The leader
// reports the finding failed-call until a call succeeds. The same holds for a policy whose predecessor lacks one of its
// rules.

// failuresRollBack reports whether the failed calls of a type's strategy count towards a rollback.
func (m *Machine) failuresRollBack(t *metadata.Type) bool {
	v, _ := m.state.Strategy(t.Name())
	switch a := m.activations[t]; {
	case len(v.Good) > 0 && metadata.SameSpec(v.Good[len(v.Good)-1], v.Spec): // it was the last one to work
		return false
	case a.seq != v.Seq: // this server has started from a later snapshot
		return !v.Worked && v.Failure == ""
	default:
		return !a.rollback && (!v.Worked || m.isRecent(a))
	}
}

// failureStreak counts the consecutive failed calls of a strategy that stays active.
type failureStreak struct {
	seq   uint64 // of the strategy
	calls uint32
}

// extendStreak follows such a call, and reports whether the operator has yet to be told of the failures.
func (m *Machine) extendStreak(r *run, t *metadata.Type) bool {
	if r.streak.seq != t.StrategySeq() {
		r.streak = failureStreak{seq: t.StrategySeq()}
	}
	reported := r.failedCalls(t) != nil
	r.streak.calls++
	if found := r.failedCalls(t); found != nil && !reported {
		m.reportFinding(r, t, found[0], false)
	}
	return !reported
}

// failedCalls returns the finding failed-call once a streak has reached max_failures, and otherwise nil.
func (r *run) failedCalls(t *metadata.Type) []finding.Finding {
	limit := cmp.Or(t.StrategySpec().MaxFailures, metadata.DefaultMaxFailures)
	if r.streak.seq != t.StrategySeq() || r.streak.calls < limit {
		return nil
	}
	effect := "; it has worked before, so it stays active and shards stay in place: raise its limits or swap it"
	if r.policy().Status() == protocol.RequirePresent {
		effect = "; so that its Require holds, it is rolled back only to a policy that is as strict, and shards " +
			"stay in place: raise its limits or swap it"
	} else if r.policy().Status() == protocol.RequireLimited {
		effect = "; so that its hard limits hold, it is rolled back only to a policy that is as strict: fix or swap it"
	}
	return []finding.Finding{{Name: finding.FailedCall, Detail: metadata.Clip(r.failure.Failure.String()) + effect}}
}
