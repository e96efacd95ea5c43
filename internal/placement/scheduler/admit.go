package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/sharding"
)

const (
	// MovesPerEntry keeps log entries small, in owners or moves, because Raft sends an entry whole.
	MovesPerEntry = 4096
	// LeavingTogether is how many shards leave a draining node at once, unless moves_per_pass is higher.
	LeavingTogether = ShardsPerCall
	// maxJoiners is how many standbys an owner may be building when a strategy gives it another. Repairs and drains
	// share its queue.
	maxJoiners = 8
)

// The reasons of refusals that others branch on.
const (
	overBudget = "the copy budget is used up"
	noSpace    = "the disk of that node is nearly full"
	tooMany    = "too many moves are in progress"
	outranked  = "that node is less preferred than its owner"
	moving     = "the shard is moving already, or has no owner"
)

// refusal says why an intent has to wait. The zero value admits it.
type refusal struct {
	reason  string
	retryAt sharding.Instant // 0 if some event will end the wait
}

func (r refusal) refused() bool { return r.reason != "" }

// batch collects the intents that are admitted together.
type batch struct {
	capacity int                  // how many it may hold
	byOwner  map[uint32]int       // what counts against the limit of each owner, by slot
	counted  bool                 // its intents were within the limits when they had no target yet
	trial    *decision.CopyBudget // is charged for the copies; nil if they are only charged when they start
	incoming incomingBytes        // what is being copied to each node; nil if disks are not checked
	admitted []Intent
	open     []uint32 // the shards of the admitted intents without a target, which are not in admitted
}

func (b *batch) full() bool { return len(b.admitted)+len(b.open) >= b.capacity }

func (b *batch) add(in Intent, owner uint32) {
	if in.open {
		b.open = append(b.open, in.Shard)
	} else {
		b.admitted = append(b.admitted, in)
	}
	if b.byOwner == nil {
		b.byOwner = map[uint32]int{}
	}
	b.byOwner[owner]++
}

// newBatch returns a batch with the capacity that a cause has now.
func (s *Scheduler) newBatch(c Cause) batch {
	capacity := MovesPerEntry
	switch policies[c].limit {
	case movesPerPass, byCost:
		_, spec := s.view.Strategy()
		capacity = int(s.MaxMoves(spec))
	case leaving, few:
		capacity = s.shardsPerCall()
	}
	return batch{capacity: min(capacity, s.workerLimit(c))}
}

// mayLeave returns how many more shards may leave a node. None may until half of those before have gone, because a scan
// visits all shards and must be worth it. Each node has its own limit, so that slow copies from one delay no other.
func (s *Scheduler) mayLeave(slot uint32) int {
	_, spec := s.view.Strategy()
	if most := int(max(spec.MovesPass, LeavingTogether)); s.leaving[slot] <= most/2 {
		return most - s.leaving[slot]
	}
	return 0
}

// exceeds reports whether another move of a shard would exceed a limit.
func (s *Scheduler) exceeds(l limit, b *batch, in *Intent) bool {
	if l == few && s.view.Fleet != nil { // nothing is copied
		l = leaving
	} else if l == byCost && in.Role == Standby {
		l = joiners
	} else if l == byCost && s.needsCopy(in) {
		l = few
	}
	i := in.Shard
	switch owner := s.view.Owners()[i]; l {
	case leaving:
		return b.full() || b.byOwner[owner] >= s.mayLeave(owner)
	case few:
		return b.full() || s.leaving[owner]+b.byOwner[owner] >= maxJoiners
	case joiners:
		_, planned := s.standbys.moves[i] // a shard gets one new standby at a time
		return b.full() || planned || b.byOwner[owner] >= maxJoiners
	}
	return b.full()
}

// MaxMoves returns how many moves a strategy may plan now.
func (s *Scheduler) MaxMoves(spec *protocol.StrategySpec) uint32 {
	switch moving := uint32(len(s.moving)); {
	case !isPaced(spec):
		return min(spec.MovesPass-min(moving, spec.MovesPass), MovesPerEntry)
	case moving > LeavingTogether/2:
		return 0
	}
	return LeavingTogether // the same each time, so a strategy that takes fewer has a limit of its own
}

// isPaused reports whether a pause stops a cause now, so that its source need not run.
func (s *Scheduler) isPaused(c Cause) bool {
	return policies[c].guards&pause != 0 && s.view.Cluster().Paused()
}

// admit adds an intent to a batch, unless it has to wait.
func (s *Scheduler) admit(b *batch, in Intent) refusal {
	p := &policies[in.Cause]
	if s.waits.shards[in.Shard] != nil && p.guards&inUse != 0 {
		return refusal{reason: moving}
	}
	r := s.check(p.guards, &in)
	switch {
	case r.refused():
	case !b.counted && s.exceeds(p.limit, b, &in):
		r = refusal{reason: tooMany}
	case p.guards&diskSpace != 0 && b.incoming != nil && !s.hasSpace(b.incoming, &in):
		r = refusal{reason: noSpace}
	case p.guards&copyBudget != 0 && b.trial != nil && !s.affords(b.trial, &in):
		r = refusal{reason: overBudget}
	default:
		s.dropWait(in.Shard)
		b.add(in, s.view.Owners()[in.Shard])
		if b.incoming != nil && s.needsCopy(&in) {
			b.incoming[in.Target] += s.sizeOf(in.Shard)
		}
	}
	s.record(&in, r)
	return r
}

// check applies the guards that change nothing.
func (s *Scheduler) check(g guards, in *Intent) refusal {
	v, i := s.view, in.Shard
	target := v.NodeOf(in.Target)
	switch {
	case g&state != 0 && in.Role == Owner && (v.Shard(i).State != protocol.Homed || v.Busy(i)):
		return refusal{reason: moving}
	case g&pause != 0 && v.Cluster().Paused():
		return refusal{reason: "rebalancing is paused"}
	case g&nonCandidate != 0 && !s.IsCandidate(in.Target):
		return refusal{reason: "that node is not among the healthiest hosts of the type"}
	case g&unhealthy != 0 && target.Severity.Sheds() && !s.IsCandidate(in.Target):
		return refusal{reason: "that node is unhealthy"}
	case g&split != 0 && v.InSplit(i):
		return refusal{"the shard is being split", s.nextInterval()}
	case g&splitDelay != 0 && v.SplitDelay(i) != 0:
		return refusal{"the shard has just been split", v.SplitDelay(i)}
	case g&backoff != 0 && (s.backsOff(in.Role, i) || s.repeatsFailure(in)),
		g&targetBackoff != 0 && (s.backsOffFromAll(in) || s.repeatsFailure(in)):
		return refusal{"an earlier move or copy of the shard has failed", s.nextInterval()}
	case g&awaitedNode != 0 && s.awaitsReturn() && !s.bridgesReturn(in):
		return refusal{reason: "a restarting node is expected back"}
	case g&awaitedNode != 0 && s.awaitsDrainedNode():
		return refusal{reason: "the shards of a drained or restarting node may still return to it"}
	case g&awaitedNode != 0 && v.Fleet != nil && v.Fleet.Outage():
		return refusal{reason: "most workers have fallen silent, and are expected back"}
	case g&kept != 0 && s.isKept(in):
		return refusal{reason: "its node is forbidden, and keeps it until an operator confirms that"}
	case g&outage != 0 && in.Role == Owner && s.isLastResort(s.ownerOf(i)):
		return refusal{reason: "no node that matches require is healthy enough to serve it"}
	case g&following != 0 && s.follows(i):
		return refusal{reason: "it follows its leading shard"}
	case g&belowCount != 0 && s.breaksCount(in, target):
		return refusal{reason: "it would have fewer replicas on matching nodes than atleast asks for"}
	case g&lessPreferred != 0 && target.Rank > s.ownerOf(i).Rank && s.IsCandidate(in.from):
		return refusal{reason: outranked}
	case g&unstable != 0 && s.awaitsStability(in):
		return refusal{reason: "a copy waits until the preferred nodes have been stable for migration.replace_after"}
	case g&unreliable != 0 && s.unreliability(in, target) != "":
		return refusal{reason: s.unreliability(in, target)}
	case g&state != 0:
		return refusal{reason: s.conflict(in, target)}
	}
	return refusal{}
}

// conflict returns why the log would refuse an intent, or "".
func (s *Scheduler) conflict(in *Intent, target *metadata.Node) string {
	switch {
	case in.Role == Standby:
		if !s.mayReplaceStandby(in.Shard, in.replace, target.Store) {
			return "the replicas of the shard are changing"
		}
	case in.open:
		if s.view.Held(in.Shard) {
			return "the shard is pinned, or is being split"
		}
	default:
		if err := s.view.CheckMove(in.move()); err != nil {
			return err.Error()
		}
	}
	return ""
}

// unreliability returns why the target of a move is a bad choice for now, or "".
func (s *Scheduler) unreliability(in *Intent, target *metadata.Node) string {
	const copiesFail = "copies to that node have failed lately"
	v, now := s.view, s.view.Now()
	switch {
	case in.Role == Standby:
		if s.avoidsForStandby(in.Shard, target.Store) {
			return copiesFail
		}
	case !v.SurvivesMove() && v.NodeOf(in.from).Severity.Sheds():
		return "its owner is unhealthy, so only an evacuation may discard its state"
	case in.Target.IsZero():
	case v.Fleet != nil:
		if !v.Fleet.Established(in.Target) {
			return "that worker has not renewed its lease for a whole lease yet"
		}
		if slices.Contains(v.Fleet.FailedLatelyOn(now, in.Shard), in.Target.Node) {
			return "the shard has lately failed on that worker"
		}
	case s.group.flaps(in.Target, now):
		return "the lease of that node keeps expiring"
	case !target.Conditions.Connected() || v.Health().Cut(in.from, in.Target):
		return "that node cannot be reached"
	case !v.Shard(in.Shard).Copies.Has(target.Store) && s.backoffs.active(storeKey(copiesTo, target.Store), now):
		return copiesFail
	}
	return ""
}

// isKept reports whether the replica that an intent would move is kept by a forbidden node.
func (s *Scheduler) isKept(in *Intent) bool {
	if in.Role == Standby {
		return s.view.NodeWith(in.replace).Keeps()
	}
	return s.ownerOf(in.Shard).Keeps() && !s.view.Inherited(in.Shard)
}

// isLastResort reports whether an owner is forbidden, but works while the candidates do not.
func (s *Scheduler) isLastResort(owner *metadata.Node) bool {
	return owner.Forbidden && !owner.Departing && owner.Severity < metadata.CutOff && len(s.hosts.candidates) > 0 &&
		s.grade(s.hosts.candidates[0])&^metadata.Slow > s.grade(owner.Member)&^metadata.Slow
}

func (s *Scheduler) mayReplaceStandby(i uint32, from, to sharding.Incarnation) bool {
	c := s.view.Shard(i).Copies
	return s.view.Settled(i) && c.IsStandby(from) && !c.Has(to) && !to.IsZero()
}

// Refuses returns why an operator may not give a shard to a node now, or "".
func (s *Scheduler) Refuses(i uint32, target sharding.Member) string {
	in := s.intent(Operator, i, target, "")
	return s.check(policies[Operator].guards, &in).reason
}
