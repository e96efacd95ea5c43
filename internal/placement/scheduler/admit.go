package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/constraint"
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
	kind    constraint.Kind  // is set if a constraint has refused an owner that the strategy has allocated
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
	switch sourceRules[c].limit {
	case movesPerPass, byCost:
		_, spec := s.view.Strategy()
		capacity = int(s.MaxMoves(spec))
	case leaving, few:
		capacity = s.view.shardsPerCall()
	}
	return batch{capacity: min(capacity, s.starts.batchLimit(c))}
}

// exceeds reports whether another move of a shard would exceed a limit.
func (s *Scheduler) exceeds(l limit, b *batch, in *Intent) bool {
	if l == few {
		l = s.view.kind().few
	} else if l == byCost && in.Role == Standby {
		l = joiners
	} else if l == byCost && s.view.needsCopy(in) {
		l = few
	}
	i := in.Shard
	switch owner := s.view.Owners()[i]; l {
	case leaving:
		return b.full() || b.byOwner[owner] >= s.moves.mayLeave(owner)
	case few:
		return b.full() || s.moves.leaving[owner]+b.byOwner[owner] >= maxJoiners
	case joiners:
		_, planned := s.standbyRepairer.admitted[i] // a shard gets one new standby at a time
		return b.full() || planned || b.byOwner[owner] >= maxJoiners
	}
	return b.full()
}

// MaxMoves returns how many moves a strategy may plan now.
func (s *Scheduler) MaxMoves(spec *protocol.StrategySpec) uint32 {
	switch moving := uint32(len(s.moves.moving)); {
	case !isPaced(spec):
		return min(spec.MovesPass-min(moving, spec.MovesPass), MovesPerEntry)
	case moving > LeavingTogether/2:
		return 0
	}
	return LeavingTogether // the same each time, so a strategy that takes fewer has a limit of its own
}

// isPaused reports whether a pause stops a cause now, so that its source need not run.
func (v *View) isPaused(c Cause) bool {
	return sourceRules[c].guards&pause != 0 && v.Cluster().Paused()
}

// admit adds an intent to a batch, unless it has to wait.
func (s *Scheduler) admit(b *batch, in Intent) refusal {
	p := &sourceRules[in.Cause]
	if s.waits.shards[in.Shard] != nil && p.guards&inUse != 0 {
		return refusal{reason: moving}
	}
	r := s.check(in)
	switch {
	case r.refused():
	case !b.counted && s.exceeds(p.limit, b, &in):
		r = refusal{reason: tooMany}
	case p.guards&diskSpace != 0 && b.incoming != nil && !s.budget.hasSpace(b.incoming, &in):
		r = refusal{reason: noSpace}
	case p.guards&copyBudget != 0 && b.trial != nil && !s.budget.affords(b.trial, &in):
		r = refusal{reason: overBudget}
	default:
		s.waits.drop(in.Shard)
		b.add(in, s.view.Owners()[in.Shard])
		if b.incoming != nil && s.view.needsCopy(&in) {
			b.incoming[in.Target] += s.budget.sizeOf(in.Shard)
		}
	}
	s.refusals.record(&in, r)
	return r
}

// check applies those guards of an intent's cause that change nothing.
func (s *Scheduler) check(intent Intent) refusal {
	in := &intent
	v, i, g := s.view, in.Shard, sourceRules[in.Cause].guards
	target := v.NodeOf(in.Target)
	if g&state != 0 && in.Role == Owner && (v.Shard(i).State != protocol.Homed || v.Busy(i)) {
		return refusal{reason: moving}
	}
	if why := v.breaksConstraint(in); why != "" {
		return refusal{reason: why, retryAt: v.nextInterval()}
	}
	switch {
	case in.open && v.ClassOf(i) != 0 && s.hosts.width(v.ClassOf(i)) == 0 && !v.ownerOf(i).Ends:
		return refusal{reason: v.noNodeFor(i, s.hosts.candidates), retryAt: v.nextInterval()}
	case g&(backoff|targetBackoff) != 0 && v.Fleet != nil && v.Now() < v.Fleet.MoveAt(i):
		return refusal{reason: "its last preparation has failed", retryAt: v.Fleet.MoveAt(i)}
	case g&pause != 0 && v.Cluster().Paused():
		return refusal{reason: "rebalancing is paused"}
	case g&nonCandidate != 0 && !s.hosts.isCandidate(in.Target):
		return refusal{reason: "that node is not among the healthiest hosts of the type"}
	case g&unhealthy != 0 && target.Severity.Sheds() && !s.hosts.isCandidate(in.Target):
		return refusal{reason: "that node is unhealthy"}
	case g&split != 0 && v.InSplit(i):
		return refusal{reason: "the shard is being split", retryAt: v.nextInterval()}
	case g&splitDelay != 0 && v.SplitDelay(i) != 0:
		return refusal{reason: "the shard has just been split", retryAt: v.SplitDelay(i)}
	case g&backoff != 0 && (s.failures.backsOff(in.Role, i) || s.failures.repeatsFailure(in)),
		g&targetBackoff != 0 && (s.failures.backsOffFromAll(in) || s.failures.repeatsFailure(in)):
		return refusal{reason: "an earlier move or copy of the shard has failed", retryAt: v.nextInterval()}
	case g&awaitedNode != 0 && s.returner.awaitsReturn() && !s.returner.bridgesReturn(in):
		return refusal{reason: "a restarting node is expected back"}
	case g&awaitedNode != 0 && s.drainReturner.awaitsDrainedNode():
		return refusal{reason: "the shards of a drained or restarting node may still return to it"}
	case g&awaitedNode != 0 && v.kind().outage != nil && v.kind().outage(v.Fleet):
		return refusal{reason: "most workers have fallen silent, and are expected back"}
	case g&kept != 0 && v.isKeptByRule(in):
		return refusal{reason: "its node is forbidden, and keeps it until an operator confirms that"}
	case g&outage != 0 && in.Role == Owner && s.hosts.isLastResort(v.ownerOf(i)):
		return refusal{reason: "no node that matches require is healthy enough to serve it"}
	case g&following != 0 && s.colocation.follows(i):
		return refusal{reason: "it follows its leading shard"}
	case g&belowCount != 0 && v.breaksCount(in, target):
		return refusal{reason: "it would have fewer replicas on matching nodes than atleast asks for"}
	case g&lessPreferred != 0 && target.Rank > v.ownerOf(i).Rank && s.hosts.isCandidate(in.from) &&
		!v.leavesForbidden(in):
		return refusal{reason: outranked}
	case g&unstable != 0 && s.hosts.awaitsStability(in) && !v.leavesForbidden(in):
		return refusal{reason: "a copy waits until the preferred nodes have been stable for migration.replace_after"}
	case g&unreliable != 0 && s.failures.unreliability(in, target) != "":
		return refusal{reason: s.failures.unreliability(in, target)}
	case g&state != 0:
		return refusal{reason: v.conflict(in, target)}
	}
	return refusal{}
}

// conflict returns why the log would refuse an intent, or "".
func (v *View) conflict(in *Intent, target *metadata.Node) string {
	switch {
	case in.Role == Standby:
		if !v.mayReplaceStandby(in.Shard, in.replace, target.Store) {
			return "the replicas of the shard are changing"
		}
	case in.open:
		if v.Held(in.Shard) {
			return "the shard is pinned, or is being split"
		}
	default:
		if err := v.CheckMove(in.move()); err != nil {
			return err.Error()
		}
	}
	return ""
}

// isKeptByRule reports whether the replica that an intent would move is kept by a forbidden node.
func (v *View) isKeptByRule(in *Intent) bool {
	if in.Role == Standby {
		return v.NodeWith(in.replace).Keeps()
	}
	return v.ownerOf(in.Shard).Keeps() && !v.Inherited(in.Shard)
}

// isLastResort reports whether an owner is forbidden, but works while the candidates do not.
func (h *hosts) isLastResort(owner *metadata.Node) bool {
	return owner.Forbidden && !owner.Departing && owner.Severity < metadata.CutOff && len(h.candidates) > 0 &&
		h.view.grade(h.candidates[0])&^metadata.Slow > h.view.grade(owner.Member)&^metadata.Slow
}

func (v *View) mayReplaceStandby(i uint32, from, to sharding.Incarnation) bool {
	c := v.Shard(i).Copies
	return v.Settled(i) && c.IsStandby(from) && !c.Has(to) && !to.IsZero()
}

// Refuses returns why an operator may not give a shard to a node now, or "".
func (s *Scheduler) Refuses(i uint32, target sharding.Member) string {
	return s.check(s.view.intent(Operator, i, target, "")).reason
}

// isWanted reports whether the source of a waiting move would still want it, and admit would still allow it.
func (s *Scheduler) isWanted(w *wait) bool {
	v, i, owner := s.view, w.Shard, s.view.ownerOf(w.Shard)
	seq, _ := v.Strategy()
	wanted := true
	switch w.Cause {
	case Drain, Shutdown:
		wanted = v.mustLeave(owner, i)
	case DrainReturn:
		_, expected := s.drainReturner.shards[i]
		wanted = expected && !v.mustLeave(owner, i)
	case Colocation:
		wanted = v.Node(v.leadOf(i).Owner).Member == w.Target
	case PreferredNode:
		wanted = s.hosts.isOutranked(owner)
	case Rebalance:
		wanted = !v.Resharding()
	}
	fits := w.Target.IsZero() || s.hosts.isCandidate(w.Target) ||
		w.Cause == Reallocation && slices.Contains(s.widerNodes(w.Cause, i), w.Target) &&
			v.leavesForbidden(&w.Intent)
	return wanted && seq == w.decision.Seq && fits &&
		(w.Cause == Shutdown) == v.keepsShards(owner) && !s.check(w.Intent).refused()
}
