package scheduler

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// refusalLasts is how long the refusal of a move is shown, unless its cause is known to last.
const refusalLasts = time.Minute

// lastRefusal is the latest intent for a shard, if that was refused.
type lastRefusal struct {
	cause  Cause
	role   Role
	target sharding.NodeID
	epoch  sharding.Epoch
	reason string
	at     sharding.Instant
}

// record keeps the outcome of an intent for Explain.
func (s *Scheduler) record(in *Intent, r refusal) {
	switch {
	case r.reason == moving: // that is plain to see
	case r.refused():
		epoch := s.view.Shard(in.Shard).Epoch
		s.refusals[in.Shard] = lastRefusal{in.Cause, in.Role, in.Target.Node, epoch, r.reason, s.view.Now()}
	case !in.open: // an open one has yet to get a target
		delete(s.refusals, in.Shard)
	}
}

// Explain says why a shard has no owner, cannot leave a draining node, waits to move, or was refused a move.
// Otherwise it returns "".
func (s *Scheduler) Explain(i uint32) string {
	shard, owner := s.view.Shard(i), s.ownerOf(i)
	_, requested := s.allocation.pending[i]
	unallocated := shard.Owner == 0 && !shard.HasState
	keptUntil := s.keptUntil(i, s.view.LongestKeepFor())
	switch refused := s.lastRefusal(i); {
	case s.waits.shards[i] != nil:
		return s.explainWait(s.waits.shards[i])
	case s.view.Now() < keptUntil:
		return fmt.Sprintf("it waits for node %s to restart, for at most %s more (proxy.keep_for)",
			s.drained.shards[i].from, s.timeUntil(keptUntil))
	case !unallocated && (shard.Owner == 0 || s.view.Busy(i)):
		return ""
	case (unallocated || s.mustLeave(owner, i)) && s.hosts.gatherUntil != 0:
		return "the nodes of the type are still joining"
	case unallocated && len(s.hosts.candidates) == 0:
		return "no node can be its owner: it must " + s.view.Requirements()
	case s.mustLeave(owner, i) && len(s.hosts.candidates) == 0:
		return fmt.Sprintf("it cannot leave node %s, because no other node can be its owner: it must %s",
			owner.Member.Node, s.view.Requirements())
	case refused != "":
		return refused
	case unallocated && !requested:
		return "it gets an owner with its first message"
	case unallocated || s.mustLeave(owner, i):
		return "it waits for the strategy to choose an owner"
	case shard.HasState && shard.State == protocol.Homed && len(s.hosts.replicas) <= s.view.StandbysWanted() &&
		len(s.view.Replicas(i).Set) <= s.view.StandbysWanted():
		return "too few nodes can have its standbys: they must " + s.view.Requirements()
	}
	return ""
}

func (s *Scheduler) lastRefusal(i uint32) string {
	r, is := s.refusals[i]
	age := s.view.Now().Sub(r.at)
	switch r.cause {
	case Pin:
		is = is && s.view.Pin(i) == r.target
	case Drain, Shutdown:
		is = is && s.mustLeave(s.ownerOf(i), i)
	default:
		is = is && age < refusalLasts
	}
	switch {
	case !is || r.epoch != s.view.Shard(i).Epoch:
		return ""
	case r.cause == Allocation:
		return r.reason
	}
	what := r.role.move()
	if r.target != "" {
		what += " to node " + string(r.target)
	}
	return fmt.Sprintf("%s (%s) was refused %s ago: %s", what, r.cause, age.Round(time.Second), r.reason)
}
