package scheduler

import (
	"maps"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// After a failure, the scheduler leaves alone for a while whatever may have caused it: the shard, the target's store,
// the link between two stores, or a process. None of this delays a shard that has no owner.

// backoffKind says what is left alone.
type backoffKind uint8

const (
	ownerMoves     backoffKind = iota // of a shard
	ownerMovesTo                      // of a shard to one process; this is all that holds up a drain
	standbyMoves                      // of a shard
	copiesTo                          // a store, for moves of owners; its former replicas are not waited for
	standbyMovesTo                    // a store
	linkAvoided                       // it gets a standby only if there is no other
	linkBlocked                       // it gets none
	linkStalled                       // it holds up the commits of a shard at its minimum
	leaseExpired                      // a process; this only tells whether the next expiry is a repeat
	flapping                          // a process gets no shards by optional moves
	numBackoffKinds
)

// backoffTimes has how long each kind lasts. An aborted move sets its own time: see moveAborted.
var backoffTimes = [numBackoffKinds]time.Duration{
	ownerMoves:     30 * time.Second,
	standbyMoves:   5 * time.Minute,
	copiesTo:       30 * time.Second,
	standbyMovesTo: 5 * time.Minute,
	linkAvoided:    30 * time.Second,
	linkBlocked:    time.Second,
	linkStalled:    time.Second,
	leaseExpired:   5 * time.Minute,
	flapping:       time.Minute,
}

type backoffKey struct {
	from, to sharding.Incarnation
	shard    uint32
	kind     backoffKind
}

func shardKey(kind backoffKind, i uint32) backoffKey { return backoffKey{kind: kind, shard: i} }

func targetKey(i uint32, target sharding.Member) backoffKey {
	return backoffKey{kind: ownerMovesTo, shard: i, to: target.Incarnation}
}

func storeKey(kind backoffKind, id sharding.Incarnation) backoffKey {
	return backoffKey{kind: kind, to: id}
}

func linkKey(kind backoffKind, owner, replica sharding.Incarnation) backoffKey {
	return backoffKey{kind: kind, from: owner, to: replica}
}

// backoffs is a table of backoffs. The zero value is empty.
type backoffs struct {
	until   map[backoffKey]sharding.Instant
	latest  [numBackoffKinds]sharding.Instant // no backoff of the kind lasts longer, so most lookups end here
	sweepAt int                               // the size at which expired entries are removed
}

func (b *backoffs) active(k backoffKey, now sharding.Instant) bool {
	return now < b.latest[k.kind] && now < b.until[k]
}

func (b *backoffs) begin(k backoffKey, now sharding.Instant) {
	b.beginFor(k, now, backoffTimes[k.kind])
}

func (b *backoffs) beginFor(k backoffKey, now sharding.Instant, d time.Duration) {
	if b.until == nil {
		b.until = map[backoffKey]sharding.Instant{}
	}
	if len(b.until) >= b.sweepAt {
		maps.DeleteFunc(b.until, func(_ backoffKey, until sharding.Instant) bool { return until <= now })
		b.sweepAt = 2*len(b.until) + 64
	}
	b.until[k], b.latest[k.kind] = now.Add(d), max(b.latest[k.kind], now.Add(d))
}

func (b *backoffs) cancel(k backoffKey) { delete(b.until, k) }

// backsOff reports whether the owner or the standbys of a shard are left where they are.
func (s *Scheduler) backsOff(role Role, i uint32) bool {
	kind := ownerMoves
	if role == Standby {
		kind = standbyMoves
	}
	return s.backoffs.active(shardKey(kind, i), s.view.Now())
}

// avoidsForStandby reports whether a copy to a store has failed lately, from the shard's owner or any other.
func (s *Scheduler) avoidsForStandby(i uint32, to sharding.Incarnation) bool {
	now := s.view.Now()
	return s.backoffs.active(storeKey(standbyMovesTo, to), now) ||
		s.backoffs.active(linkKey(linkAvoided, s.ownerOf(i).Store, to), now)
}

func (s *Scheduler) ownerOf(i uint32) *metadata.Node { return s.view.Node(s.view.Owners()[i]) }

// moveAborted backs off for four times as long as the move took, so one that can never succeed takes at most a fifth of
// the time.
func (s *Scheduler) moveAborted(i uint32, target sharding.Member, took time.Duration) {
	now, backoff := s.view.Now(), min(max(4*took, s.group.RebalanceInterval), time.Hour)
	s.backoffs.beginFor(shardKey(ownerMoves, i), now, backoff)
	s.backoffs.beginFor(targetKey(i, target), now, backoff)
}

// backsOffFrom reports whether a shard's move to a target would repeat a copy that was aborted lately.
func (s *Scheduler) backsOffFrom(i uint32, target sharding.Member) bool {
	return s.backoffs.active(targetKey(i, target), s.view.Now()) && s.needsCopy(&Intent{Shard: i, Target: target})
}

// backsOffFromAll reports whether that holds for the target of an intent or, if it has none yet, for every candidate.
func (s *Scheduler) backsOffFromAll(in *Intent) bool {
	if !in.open {
		return s.backsOffFrom(in.Shard, in.Target)
	}
	return len(s.hosts.candidates) > 0 && s.nextTarget(in.Shard).IsZero()
}

// nextTarget returns a candidate from which a shard does not back off, or zero.
func (s *Scheduler) nextTarget(i uint32) sharding.Member {
	for _, who := range s.hosts.candidates {
		if !s.backsOffFrom(i, who) {
			return who
		}
	}
	return sharding.Member{}
}

// CopyFailed follows an owner's request to give up a replica, or to yield its shard.
func (s *Scheduler) CopyFailed(ch *protocol.SetChange) {
	i, now := uint32(ch.Shard), s.view.Now()
	owner, failed := s.ownerOf(i).Store, ch.Failed
	if !ch.Heir.IsZero() { // the strategy must not move it straight back
		failed = owner
		s.backoffs.begin(shardKey(ownerMoves, i), now)
	}
	if failed.IsZero() {
		return
	}
	if !ch.Absent {
		s.storeFailed(failed)
		s.backoffs.begin(shardKey(standbyMoves, i), now)
	}
	switch shard, target := s.view.Shard(i), s.view.NodeWith(failed); {
	case !target.Registered || shard.Copies.Joiner() != failed:
	case !shard.Copying():
		s.standbys.failed.add(i, shard.Owner, target.Member)
	case s.hasToLeave(i):
		s.failedTargets.add(i, shard.Owner, target.Member)
	}
	s.linkFailed(owner, failed)
}

// ReplicaStalled follows an owner's report that a replica holds up a shard at its minimum.
func (s *Scheduler) ReplicaStalled(i uint32, store sharding.Incarnation) {
	owner := s.ownerOf(i).Store
	s.linkFailed(owner, store)
	s.backoffs.begin(linkKey(linkStalled, owner, store), s.view.Now())
	s.standbys.changed.Add(i)
}

// StoreForgotten follows an operator's word that a store is gone for good.
func (s *Scheduler) StoreForgotten(store sharding.Incarnation) {
	s.storeFailed(store)
	s.standbys.all = true
}

func (s *Scheduler) storeFailed(store sharding.Incarnation) {
	s.backoffs.begin(storeKey(copiesTo, store), s.view.Now())
	s.backoffs.begin(storeKey(standbyMovesTo, store), s.view.Now())
}

func (s *Scheduler) linkFailed(owner, replica sharding.Incarnation) {
	s.backoffs.begin(linkKey(linkAvoided, owner, replica), s.view.Now())
	s.backoffs.begin(linkKey(linkBlocked, owner, replica), s.view.Now())
}

// LeaseExpired follows the expiry of a member's lease.
func (g *Group) LeaseExpired(who sharding.Member, now sharding.Instant) {
	if g.backoffs.active(storeKey(leaseExpired, who.Incarnation), now) {
		g.backoffs.begin(storeKey(flapping, who.Incarnation), now)
	}
	g.backoffs.begin(storeKey(leaseExpired, who.Incarnation), now)
}

func (g *Group) flaps(who sharding.Member, now sharding.Instant) bool {
	return g.backoffs.active(storeKey(flapping, who.Incarnation), now)
}
