package scheduler

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Package constraint says whether a shard may go to a node. A source asks it before it chooses a target, and leaves out
// the nodes that a verdict excludes. Whatever the source has asked, every owner passes View.finalVerdict before it is
// proposed: in allocator.assign for a shard without an owner, and in Scheduler.propose for a move.

// verdict returns whether a shard may go to a member, or stay there.
func (v *View) verdict(i uint32, who sharding.Member) constraint.Verdict {
	return v.constraints.Check(i, v.Cluster().SlotOf(who))
}

// finalVerdict is verdict for an owner that is about to be proposed. If that has to wait for the policy's terms, it has
// them read.
func (v *View) finalVerdict(i uint32, who sharding.Member) constraint.Verdict {
	verdict := v.verdict(i, who)
	if verdict.Kind == constraint.UnknownTerms {
		v.awaitsTerms = true
		v.constraints.Policy.MembersChanged()
	}
	return verdict
}

// hasCapacity reports whether a member may have room for some shard.
func (v *View) hasCapacity(who sharding.Member) bool {
	return v.Fleet == nil || !v.constraints.IsFull(v.Cluster().SlotOf(who))
}

// anyMayTake reports whether a source may choose one of some members for a shard.
func (v *View) anyMayTake(i uint32, members []sharding.Member) bool {
	return slices.ContainsFunc(members, func(who sharding.Member) bool { return !v.verdict(i, who).Excludes() })
}

// verdictOn returns the final verdict on the target of an intent. A standby is bound by the type's rule alone, which
// the log checks. So is a promotion when the owner ends or fails, because a failover would do the same.
func (v *View) verdictOn(in *Intent) constraint.Verdict {
	isUrgent := in.Cause == Shutdown || in.Cause == Evacuation
	isFailover := isUrgent && v.Shard(in.Shard).HasState && !v.needsCopy(in)
	switch {
	case in.Role == Standby, in.Target.IsZero(), isFailover, v.config.OffRules.PolicyMove:
		return constraint.Verdict{}
	case in.Cause == Operator: // the coordinator has asked already
		return constraint.Verdict{}
	}
	return v.finalVerdict(in.Shard, in.Target)
}

// breaksConstraint returns why the target of an intent may not have its shard now, or "".
func (v *View) breaksConstraint(in *Intent) string {
	mayChange := v.config.ReadsTerms && v.Swapping() && !v.config.OffRules.PolicyMove
	if in.Cause == Pin && mayChange { // the log does not tie this move to a strategy
		return "the strategy may be about to change"
	}
	if verdict := v.verdictOn(in); !verdict.Permits() {
		return verdict.String()
	}
	return ""
}

// withinConstraints returns the admitted moves that also fit together.
func (s *Scheduler) withinConstraints(intents []Intent) []Intent {
	if s.view.Fleet == nil && !s.view.constraints.HasLimits() { // nothing depends on the other shards
		return intents
	}
	reserved := s.view.constraints.Reserve()
	defer reserved.Release()
	return slices.DeleteFunc(slices.Clone(intents), func(in Intent) bool {
		why := s.view.breaksConstraint(&in)
		if why == "" {
			reserved.Add(in.Shard, in.Target)
			return false
		}
		s.refusals.record(&in, refusal{reason: why})
		s.drainer.retryAt = s.view.nextInterval()
		return true
	})
}

// Constraints returns all that binds the type's shards.
func (s *Scheduler) Constraints() *constraint.Set { return s.view.constraints }

// TakeTerms takes the terms for the input of a call, unless that is outdated.
func (s *Scheduler) TakeTerms(c *Call, terms *constraint.Terms) {
	v := s.view
	taken := v.constraints.Update(constraint.Evaluation{
		Seq: c.Seq, Call: c.ID, Terms: terms, Input: c.Input, Members: c.members, Load: c.load, At: c.began,
		Declared: c.declared,
	})
	if taken && v.awaitsTerms {
		v.awaitsTerms = false
		s.Rescan()
		s.allocator.retryNow()
		s.rebalancer.due = cmp.Or(s.rebalancer.due, protocol.CauseInterval)
	}
}

// leaderFacts implements constraint.Leader, which documents the methods.
type leaderFacts struct {
	*View
	hosts *hosts
}

func (f leaderFacts) ReadsTerms() bool          { return f.config.ReadsTerms && !f.config.OffRules.Unread }
func (f leaderFacts) MaySwap() bool             { return f.config.ReadsTerms && f.Swapping() }
func (f leaderFacts) Quarantined(i uint32) bool { return f.Fleet != nil && f.Fleet.Quarantined(i) }
func (f leaderFacts) Spare() sharding.Member    { return f.hosts.spare }

func (f leaderFacts) SlowStart() bool { return f.Fleet != nil && !f.config.Modelled }

// AwaitsFigure counts from when a shard runs. A new leader does not know that, and goes by the age of its grant.
func (f leaderFacts) AwaitsFigure(i uint32) bool {
	const timeout = constraint.FirstFigureTimeout
	age, _ := f.Age(i)
	return age < f.Fleet.StartTimeout(f.Owner(i))+timeout && !f.Fleet.HasRunFor(f.Now(), i, timeout)
}

func (f leaderFacts) Loads() pluginapi.ShardLoads {
	in, _ := f.Input(nil, func(uint32) bool { return false })
	return in.Load
}
