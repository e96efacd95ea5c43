package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Explain says why a shard has no owner, cannot leave a draining node, waits to move, or was refused a move.
// Otherwise it returns "".
func (s *Scheduler) Explain(i uint32) string {
	shard, owner := s.view.Shard(i), s.view.ownerOf(i)
	_, requested := s.allocator.pending[i]
	unallocated := shard.Owner == 0 && !shard.HasState
	keptUntil := s.drainReturner.keptUntil(i, s.view.LongestKeepFor())
	policy := &s.view.constraints.Policy
	ruled, rules := s.NoNode(i), policy.Describe(policy.RulesOf(i))
	var pending string
	if unallocated && requested && ruled == "" {
		pending = s.view.pendingFor(i)
	}
	switch refused := s.refusals.explain(i); {
	case !s.view.Wanted(i) && shard.Owner == 0:
		return "it is paused: drover shard resume starts it"
	case shard.Copying() && s.view.Starting(i):
		return fmt.Sprintf("nobody serves it: worker %s is still starting it, and worker %s prepares to take it over",
			owner.Member.Node, s.view.Node(shard.Target).Member.Node)
	case shard.Copying() && s.view.Fleet != nil:
		return fmt.Sprintf("it is served until worker %s has prepared it", s.view.Node(shard.Target).Member.Node)
	case s.waits.shards[i] != nil:
		return s.waits.explain(i, s.drainReturner.holdUntil)
	case unallocated && s.view.Fleet != nil && s.view.Fleet.Quarantined(i):
		return s.quarantine.explain(s.allocator.pending[i].backoff)
	case s.view.Now() < keptUntil:
		return fmt.Sprintf("it waits for %s %s to restart, for at most %s more (%s)", s.view.ownerNoun(),
			s.drainReturner.shards[i].from, s.view.timeUntil(keptUntil), s.view.keepForKey())
	case !unallocated && (shard.Owner == 0 || s.view.Busy(i)):
		return ""
	case (unallocated || s.view.mustLeave(owner, i)) && s.hosts.gatherUntil != 0:
		return fmt.Sprintf("the %ss of the type are still joining", s.view.ownerNoun())
	case ruled != "":
		return ruled
	case unallocated && len(s.hosts.candidates) == 0:
		return fmt.Sprintf("no %s can be its owner: it must %s", s.view.ownerNoun(), s.view.Requirements())
	case s.view.mustLeave(owner, i) && len(s.hosts.candidates) == 0:
		return fmt.Sprintf("it cannot leave %s %s, because no other %[1]s can be its owner: it must %[3]s",
			s.view.ownerNoun(), owner.Member.Node, s.view.Requirements())
	case unallocated && s.view.Now() < s.allocator.pending[i].backoff && rules != "":
		return fmt.Sprintf("it keeps failing, and is tried again in %s on a %s that the policy's %s permits",
			s.view.timeUntil(s.allocator.pending[i].backoff), s.view.ownerNoun(), rules)
	case pending != "":
		return pending
	case refused != "":
		return refused
	case unallocated && s.view.Now() < s.allocator.pending[i].backoff:
		return "it keeps failing, and is tried again in " + s.view.timeUntil(s.allocator.pending[i].backoff).String()
	case unallocated && s.starts.available() == 0:
		return "it waits for its turn, because of worker.start_rate"
	case unallocated && !requested:
		return "it gets an owner with its first message"
	case unallocated || s.view.mustLeave(owner, i):
		return "it waits for the strategy to choose an owner"
	case shard.HasState && shard.State == protocol.Homed && len(s.hosts.replicas) <= s.view.StandbysWanted() &&
		len(s.view.Replicas(i).Set) <= s.view.StandbysWanted():
		return "too few nodes can have its standbys: they must " + s.view.Requirements()
	}
	return ""
}

// NoNode says which constraints leave no node for a shard that needs an owner, or has to leave its own. Otherwise it
// returns "".
func (s *Scheduler) NoNode(i uint32) string {
	v, owner := s.view, s.view.ownerOf(i)
	if owner.Slot == 0 && s.allocator.isPending(i) {
		return withPrefix("it waits, because ", v.noNodeFor(i, v.Living()))
	}
	if owner.Slot == 0 || v.Busy(i) {
		return ""
	}
	isMisplaced := v.verdict(i, owner.Member).Forbids() && !owner.Keeps()
	if !isMisplaced && !v.mustLeave(owner, i) {
		return ""
	}
	// A shard that is served does not go to a less healthy node. A forbidden one is no candidate, but is to be named.
	others := slices.DeleteFunc(slices.Clone(v.Living()), func(who sharding.Member) bool {
		isNamed := s.hosts.isCandidate(who) || v.NodeOf(who).Forbidden
		return who == owner.Member || !isNamed
	})
	return withPrefix(fmt.Sprintf("it cannot leave %s %s, because ", v.ownerNoun(), owner.Member.Node),
		v.noNodeFor(i, others))
}

// pendingFor returns the verdict that holds up a shard on every node that may take it, or "".
func (v *View) pendingFor(i uint32) string {
	var first constraint.Verdict
	for _, who := range v.Living() {
		switch verdict := v.verdict(i, who); {
		case verdict.Excludes() || !v.NodeOf(who).Eligible():
		case verdict.Permits():
			return ""
		case first.Permits():
			first = verdict
		}
	}
	if first.Permits() {
		return ""
	}
	return first.String()
}

// withPrefix returns "" for an empty text.
func withPrefix(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// noNodeFor gives the verdicts on those of some nodes that host the type and do not drain, if all of them exclude a
// shard. It returns "" if one does not, or if there is no such node.
func (v *View) noNodeFor(i uint32, nodes []sharding.Member) string {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(who sharding.Member) bool {
		n := v.NodeOf(who)
		return !n.Hosts || n.Drains && !n.DrainsByRule
	})
	selected, refused := v.constraints.Select(i, nodes)
	if len(selected) > 0 || len(refused) == 0 {
		return ""
	}
	reasons := refused.String()
	if v.constraints.IsOversized(i, nodes) {
		reasons += "; it would not even fit alone"
	}
	return fmt.Sprintf("no available %[1]s may take it: %[2]s: add a %[1]s that may, or %[3]s", v.ownerNoun(), reasons,
		refused[0].Remedy())
}

// Apart says why a shard is on another node than its leading shard. It is empty if it is not, or has no owner.
func (s *Scheduler) Apart(i uint32) string {
	shard, lead := s.view.Shard(i), s.view.leadOf(i)
	if s.view.Leading() == nil || shard.Owner == 0 || shard.Owner == lead.Owner {
		return ""
	}
	if lead.Owner == 0 {
		return "its leading shard has no owner"
	}
	n := s.view.Node(lead.Owner)
	in := s.view.intent(Colocation, i, n.Member, "")
	why := s.check(in).reason
	switch {
	case shard.Target != 0 || lead.Target != 0:
		why = "one of them is moving"
	case s.view.Pin(i) != "":
		why = "this shard is pinned"
	case !n.Hosts:
		why = "that node does not host this type"
	case n.Forbidden:
		why = "that node does not match the require of this type"
	case n.Drains:
		why = "that node is draining"
	case why == "" && (s.refusals.last[i].reason == overBudget || s.refusals.last[i].reason == noSpace):
		why = s.refusals.last[i].reason
	case why == "":
		why = "this shard is about to follow"
	}
	return fmt.Sprintf("its leading shard is on node %s: %s", n.Member.Node, why)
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

func (v *View) ownerNoun() string {
	if v.Fleet != nil {
		return "worker"
	}
	return "node"
}

func (v *View) keepForKey() string {
	if v.Fleet != nil {
		return "worker.keep_for"
	}
	return "proxy.keep_for"
}

func (v *View) timeUntil(t sharding.Instant) time.Duration {
	return max(t.Sub(v.Now()), time.Second).Round(time.Second)
}
