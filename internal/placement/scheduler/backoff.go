package scheduler

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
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

// failures remembers the moves and copies of a type that have failed.
type failures struct {
	view  *View
	group *Group
	hosts *hosts

	backoffs backoffs
	targets  failedTargets // of drains and evacuations
}

// backsOff reports whether the owner or the standbys of a shard are left where they are.
func (f *failures) backsOff(role Role, i uint32) bool {
	kind := ownerMoves
	if role == Standby {
		kind = standbyMoves
	}
	return f.backoffs.active(shardKey(kind, i), f.view.Now())
}

// avoidsForStandby reports whether a copy to a store has failed lately, from the shard's owner or any other.
func (f *failures) avoidsForStandby(i uint32, to sharding.Incarnation) bool {
	now := f.view.Now()
	return f.backoffs.active(storeKey(standbyMovesTo, to), now) ||
		f.backoffs.active(linkKey(linkAvoided, f.view.ownerOf(i).Store, to), now)
}

// moveAborted backs off for four times as long as the move took, so one that can never succeed takes at most a fifth of
// the time.
func (f *failures) moveAborted(i uint32, target sharding.Member, took time.Duration) {
	now, backoff := f.view.Now(), min(max(4*took, f.view.config.RebalanceInterval), time.Hour)
	f.backoffs.beginFor(shardKey(ownerMoves, i), now, backoff)
	f.backoffs.beginFor(targetKey(i, target), now, backoff)
}

// backsOffFrom reports whether a shard's move to a target would repeat a copy that was aborted lately.
func (f *failures) backsOffFrom(i uint32, target sharding.Member) bool {
	return f.backoffs.active(targetKey(i, target), f.view.Now()) && f.view.needsCopy(&Intent{Shard: i, Target: target})
}

// backsOffFromAll reports whether that holds for the target of an intent or, if it has none yet, for every candidate.
func (f *failures) backsOffFromAll(in *Intent) bool {
	if !in.open {
		return f.backsOffFrom(in.Shard, in.Target)
	}
	return len(f.hosts.candidates) > 0 && f.nextTarget(in.Shard).IsZero()
}

// nextTarget returns a candidate from which a shard does not back off, or zero.
func (f *failures) nextTarget(i uint32) sharding.Member {
	for _, who := range f.hosts.candidates {
		if !f.backsOffFrom(i, who) {
			return who
		}
	}
	return sharding.Member{}
}

func (f *failures) storeFailed(store sharding.Incarnation) {
	f.backoffs.begin(storeKey(copiesTo, store), f.view.Now())
	f.backoffs.begin(storeKey(standbyMovesTo, store), f.view.Now())
}

func (f *failures) linkFailed(owner, replica sharding.Incarnation) {
	f.backoffs.begin(linkKey(linkAvoided, owner, replica), f.view.Now())
	f.backoffs.begin(linkKey(linkBlocked, owner, replica), f.view.Now())
}

const copiesFail = "copies to that node have failed lately"

// unreliability returns why the target of a move is a bad choice for now, or "".
func (f *failures) unreliability(in *Intent, target *metadata.Node) string {
	switch v := f.view; {
	case in.Role == Standby:
		if f.avoidsForStandby(in.Shard, target.Store) {
			return copiesFail
		}
	case !v.SurvivesMove() && v.NodeOf(in.from).Severity.Sheds():
		return "its owner is unhealthy, so only an evacuation may discard its state"
	case !in.Target.IsZero():
		return v.kind().unreliable(f, *in, target)
	}
	return ""
}

func (f *failures) unreliableNode(in Intent, target *metadata.Node) string {
	switch v, now := f.view, f.view.Now(); {
	case f.group.flaps(in.Target, now):
		return "the lease of that node keeps expiring"
	case !target.Conditions.Connected() || v.Health().Cut(in.from, in.Target):
		return "that node cannot be reached"
	case !v.Shard(in.Shard).Copies.Has(target.Store) && f.backoffs.active(storeKey(copiesTo, target.Store), now):
		return copiesFail
	}
	return ""
}

func (f *failures) unreliableWorker(in Intent, _ *metadata.Node) string {
	switch v := f.view; {
	case !v.Fleet.Proven(in.Target):
		return "that worker has not renewed its lease for a whole lease yet"
	case slices.Contains(v.Fleet.FailedLatelyOn(v.Now(), in.Shard), in.Target.Node):
		return failedThere
	case v.isSuspect(in.Shard):
		return suspected
	case v.Fleet.KeepsShards(v.Now(), in.from):
		return "workers have become unhealthy, and the fault may be one that all share"
	}
	return ""
}
