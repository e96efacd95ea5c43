package scheduler

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Start takes the candidates at the start of a term, without gathering.
func (s *Scheduler) Start(living []sharding.Member) {
	s.hosts.reset(living)
	s.standbyRepairer.all, s.preferrer.settled = true, false
	s.drainReturner.followShutdowns()
	for i := uint32(0); s.view.returnsAfterDrain() && i < s.view.NumShards(); i++ {
		s.drainReturner.follow(i)
	}
}

// UpdateCandidates follows a change of the living members or their health. It reports whether time alone may change the
// result, so that it has to be called again.
func (s *Scheduler) UpdateCandidates(living []sharding.Member) (again bool) {
	changed := s.hosts.update(living, len(s.drainReturner.shards) > 0)
	if changed.replicas || changed.candidates {
		s.standbyRepairer.all = true
	}
	if changed.candidates {
		s.view.constraints.Policy.MembersChanged()
		s.Rescan()
		s.returner.next, s.drainReturner.next = 0, 0
		s.rebalancer.due, s.rebalancer.moved = protocol.CauseMembership, nil
		s.allocator.retryNow()
	}
	return changed.pending
}

// ShardChanged follows an entry that has changed a shard, or the start of a term.
func (s *Scheduler) ShardChanged(i uint32) {
	shard := s.view.Shard(i)
	delete(s.allocator.pending, i)
	s.drainer.dirty, s.preferrer.settled, s.rebalancer.settled = true, false, false
	delete(s.colocation.waiting, i)
	s.tellFollowers(i)
	if s.colocation.leading != nil {
		s.colocator.changed.Add(i)
		s.colocator.progress = true
	}
	moving := len(s.moves.moving)
	s.moves.follow(i, shard)
	s.view.constraints.ShardChanged()
	if len(s.moves.moving) < moving {
		s.allocator.freed, s.allocator.due = true, 0
	}
	s.drainReturner.follow(i)
	if shard.State != protocol.Homed {
		s.waits.drop(i)
	}
	s.failures.targets.follow(i, shard.Owner)
	if s.view.HasReplicas() {
		s.standbyRepairer.changed.Add(i)
		s.standbyRepairer.failed.follow(i, shard.Owner)
		s.returner.follow(i, shard.Copies)
		s.followCopy(i, shard)
	}
	if shard.State == protocol.Fenced || !s.view.Busy(i) { // otherwise the move ends with ShardStarted
		s.rebalancer.window.end(i, s.view.Now())
	}
}

// followCopy notes when the copy for a move begins and ends.
func (s *Scheduler) followCopy(i uint32, shard metadata.Shard) {
	move, was := s.moves.copying[i]
	switch is, now := shard.Copying(), s.view.Now(); {
	case is && !was:
		s.moves.copying[i] = copyingMove{now, s.view.Node(shard.Target).Member}
		s.failures.backoffs.cancel(shardKey(ownerMoves, i))
	case was && !is:
		delete(s.moves.copying, i)
		s.moves.lastMove = now
		reason, aborted := s.view.Aborted(i)
		s.budget.copyEnded(i, now.Sub(move.began), aborted)
		if aborted {
			s.failures.moveAborted(i, move.target, now.Sub(move.began))
			s.view.Note(Note{
				Kind: NoteMoveAborted, Warning: true, Shard: i, Node: s.view.ownerOf(i).Member.Node, Text: reason,
			})
		}
	}
}

// tellFollowers follows a change of a shard of this type.
func (s *Scheduler) tellFollowers(i uint32) {
	for _, f := range s.followers {
		f.drainer.dirty, f.preferrer.settled = true, false
		step := s.view.NumShards()
		if child := i + step/2; child > i && child < step && s.view.leadingShard(child) == i {
			step /= 2
		}
		for k := i; k < f.view.NumShards(); k += step {
			f.colocator.changed.Add(k)
			if _, waits := f.colocation.waiting[k]; waits {
				f.allocator.postpone([]uint32{k}, 0)
				f.allocator.due = 0
			}
		}
	}
}

// trackLeading notices that the type has begun or ceased to follow another.
func (s *Scheduler) trackLeading() {
	c, leading := s.colocation, s.view.Leading()
	if leading == c.leading {
		return
	}
	s.StopFollowing()
	c.leading = leading
	if leading != nil {
		leading.followers = append(leading.followers, s)
	}
	s.rebalancer.due, s.reallocator.shards, s.standbyBalancer.due = protocol.CauseMembership, nil, false
	s.rebalancer.discard()
	s.MembersChanged()
}

// StopFollowing removes the type from the followers of its leading type, as when it is dropped.
func (s *Scheduler) StopFollowing() {
	if l := s.colocation.leading; l != nil {
		l.followers = slices.DeleteFunc(l.followers, func(f *Scheduler) bool { return f == s })
		s.colocation.leading = nil
	}
}

// ShardStarted follows a new owner's confirmation.
func (s *Scheduler) ShardStarted(i uint32) { s.rebalancer.window.end(i, s.view.Now()) }

// OwnerWaited takes the part of a handoff that has cost the cluster nothing.
func (s *Scheduler) OwnerWaited(i uint32, waited time.Duration) {
	s.rebalancer.window.discount(i, waited)
}

// OwnerAnswered takes an answer to AskIdle.
func (s *Scheduler) OwnerAnswered(from sharding.Member, answer *protocol.ShardsIdle) {
	s.waits.answered(from, answer)
}

// MembersChanged follows a change of a registration, a drain, a health condition or a rule.
func (s *Scheduler) MembersChanged() {
	s.Rescan()
	s.drainReturner.followShutdowns()
	s.standbyRepairer.all, s.evacuator.next = true, 0
	s.view.constraints.Policy.MembersChanged()
}

// Rescan follows a change that may let a pinned or draining shard move.
func (s *Scheduler) Rescan() {
	s.drainer.dirty, s.preferrer.settled, s.rebalancer.settled, s.colocator.all = true, false, false, true
}

// ReviewStandbys has the standbys of all shards checked.
func (s *Scheduler) ReviewStandbys() { s.standbyRepairer.all = true }

// RequestRebalance has the strategy asked without waiting for the interval.
func (s *Scheduler) RequestRebalance(cause protocol.Cause) { s.rebalancer.due = cause }

// Grown follows a doubling of the number of shards.
func (s *Scheduler) Grown() { s.rebalancer.moved, s.standbyBalancer.sizes = nil, nil }

// Resized follows a change of the number of shards. The type has no owners then, but its workers have gathered already.
func (s *Scheduler) Resized() { s.hosts.resized = true }

// Allocate asks for an owner for a shard, unless that has been done.
func (s *Scheduler) Allocate(i uint32, cause protocol.Cause) {
	if _, asked := s.allocator.pending[i]; !asked {
		s.allocator.pending[i], s.allocator.due = pendingAllocation{cause: cause}, 0
		s.colocation.allocateLeading(i, cause)
	}
}

// AllocateLater is Allocate after the rebalance interval.
func (s *Scheduler) AllocateLater(i uint32, cause protocol.Cause) {
	s.allocator.pending[i] = pendingAllocation{cause: cause, notBefore: s.view.nextInterval()}
}

// AllocateAfter is Allocate after a backoff, which a change of the candidates does not shorten.
func (s *Scheduler) AllocateAfter(i uint32, cause protocol.Cause, until sharding.Instant) {
	s.allocator.pending[i] = pendingAllocation{cause: cause, notBefore: until, backoff: until}
	s.allocator.due = min(s.allocator.due, until)
}

// CopyFailed follows an owner's request to give up a replica, or to yield its shard.
func (s *Scheduler) CopyFailed(ch *protocol.SetChange) {
	i, now := uint32(ch.Shard), s.view.Now()
	owner, failed := s.view.ownerOf(i).Store, ch.Failed
	if !ch.Heir.IsZero() { // the strategy must not move it straight back
		failed = owner
		s.failures.backoffs.begin(shardKey(ownerMoves, i), now)
	}
	if failed.IsZero() {
		return
	}
	if !ch.Absent {
		s.failures.storeFailed(failed)
		s.failures.backoffs.begin(shardKey(standbyMoves, i), now)
	}
	switch shard, target := s.view.Shard(i), s.view.NodeWith(failed); {
	case !target.Registered || shard.Copies.Joiner() != failed:
	case !shard.Copying():
		s.standbyRepairer.failed.add(i, shard.Owner, target.Member)
	case s.view.hasToLeave(i):
		s.failures.targets.add(i, shard.Owner, target.Member)
	}
	s.failures.linkFailed(owner, failed)
}

// ReplicaStalled follows an owner's report that a replica holds up a shard at its minimum.
func (s *Scheduler) ReplicaStalled(i uint32, store sharding.Incarnation) {
	owner := s.view.ownerOf(i).Store
	s.failures.linkFailed(owner, store)
	s.failures.backoffs.begin(linkKey(linkStalled, owner, store), s.view.Now())
	s.standbyRepairer.changed.Add(i)
}

// StoreForgotten follows an operator's word that a store is gone for good.
func (s *Scheduler) StoreForgotten(store sharding.Incarnation) {
	s.failures.storeFailed(store)
	s.standbyRepairer.all = true
}
