package scheduler

import (
	"cmp"
	"fmt"
	"time"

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
	var ruled string
	if unallocated && requested {
		ruled = cmp.Or(s.hosts.waitsForClass(Allocation, i), s.rules.waitsFor(i, s.hosts.findHosts(s.view.Living())))
	} else if s.view.mustLeave(owner, i) || s.rules.forbids(i, owner.Member) {
		ruled = cmp.Or(s.hosts.waitsForClass(Drain, i), s.rules.waitsFor(i, s.hosts.candidates))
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
		return fmt.Sprintf("it waits for node %s to restart, for at most %s more (proxy.keep_for)",
			s.drainReturner.shards[i].from, s.view.timeUntil(keptUntil))
	case !unallocated && (shard.Owner == 0 || s.view.Busy(i)):
		return ""
	case (unallocated || s.view.mustLeave(owner, i)) && s.hosts.gatherUntil != 0:
		return fmt.Sprintf("the %ss of the type are still joining", s.view.ownerNoun())
	case unallocated && len(s.hosts.candidates) == 0:
		return fmt.Sprintf("no %s can be its owner: it must %s", s.view.ownerNoun(), s.view.Requirements())
	case s.view.mustLeave(owner, i) && len(s.hosts.candidates) == 0:
		return fmt.Sprintf("it cannot leave %s %s, because no other %[1]s can be its owner: it must %[3]s",
			s.view.ownerNoun(), owner.Member.Node, s.view.Requirements())
	case ruled != "":
		return ruled
	case unallocated && s.view.Now() < s.allocator.pending[i].backoff && s.rules.of(i) != "":
		return fmt.Sprintf("it keeps failing, and is tried again in %s on a %s that the policy's %s permits",
			s.view.timeUntil(s.allocator.pending[i].backoff), s.view.ownerNoun(), s.rules.of(i))
	case refused != "":
		return refused
	case unallocated && s.view.Now() < s.allocator.pending[i].backoff:
		return "it keeps failing, and is tried again in " + s.view.timeUntil(s.allocator.pending[i].backoff).String()
	case unallocated && s.starts.available() == 0:
		return "it waits for its turn, because of worker.start_rate"
	case unallocated && !s.hosts.anyCapacity():
		return "all available workers are at worker.max_shards: start another, or raise it"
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

func (v *View) timeUntil(t sharding.Instant) time.Duration {
	return max(t.Sub(v.Now()), time.Second).Round(time.Second)
}
