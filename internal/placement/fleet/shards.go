package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// A shard that has failed is tried again at once, and then after a backoff that doubles from minBackoff.
	minBackoff = time.Second
	maxBackoff = time.Minute
	// failureMemory is how long after its last failure a shard counts as sound again. See recentFailure.
	failureMemory = 5 * time.Minute
	// maxFailedOn is how many workers are remembered for a shard that keeps failing.
	maxFailedOn = 16

	// With one callback for all shards, a bad shard fails all that start with it. So those that fail together for a
	// second time return in retryParts parts, each as long after the other as the failed start took, within bounds.
	retryParts = 4
	minPartGap = 250 * time.Millisecond
	maxPartGap = 15 * time.Second
)

// shards is what the leader knows of a type's shards, besides the log.
type shards struct {
	since        []sharding.Instant // when its start, stop or fence began; 0 if it runs, or has no owner
	downSince    []sharding.Instant // the earliest of those since it last ran, or 0
	queued       []sharding.Instant // that may have waited for another until then
	told         []bool             // its owner has called since it last changed
	stopAt       []uint64           // see changedAt
	inTransit    int                // how many of those are not 0
	listed       []listing          // what the call in hand says; otherwise all are unlisted
	failures     map[uint32]failure
	items        []*metadata.Item   // as of each shard's last change
	ranAt        []sharding.Instant // when it was first seen to run since its last failure or new data, or 0
	preparations map[uint32]*preparation
	restarts     []restart
	deaths       []*deaths // nil for a sound shard
	isolated     []uint32  // see Fleet.Isolated
	unannounced  []uint32  // see Fleet.TakeQuarantined
	metrics      map[string][]level
}

// listing is the list of a call in which a shard is.
type listing uint8

const (
	unlisted listing = iota
	running
	busy
	failed
)

// failure is the latest of a shard's failures in a row.
type failure struct {
	count  int
	epoch  sharding.Epoch // 0 if a preparation has failed
	at     sharding.Instant
	worker sharding.NodeID
	reason string
	all    []sharding.NodeID // the workers of the failures in a row, the latest last
	delay  time.Duration     // of its part, after the backoff

	preparing bool // it did not finish loading, and has not started since
}

func newShards(n uint32) shards {
	return shards{
		since: make([]sharding.Instant, n), listed: make([]listing, n), failures: map[uint32]failure{},
		told: make([]bool, n), metrics: map[string][]level{},
		queued: make([]sharding.Instant, n), restarts: make([]restart, n), deaths: make([]*deaths, n),
		items: make([]*metadata.Item, n), stopAt: make([]uint64, n), preparations: map[uint32]*preparation{},
		ranAt: make([]sharding.Instant, n), downSince: make([]sharding.Instant, n),
	}
}

func (s *shards) setSince(i uint32, since sharding.Instant) {
	if s.since[i] != 0 {
		s.inTransit--
	}
	if since != 0 {
		s.inTransit++
	}
	s.since[i], s.downSince[i] = since, cmp.Or(s.downSince[i], since)
}

// InTransit returns how many shards are starting or stopping.
func (f *Fleet) InTransit() int { return f.shards.inTransit }

// ShardChanged follows an entry that has changed a shard. At the start of a term, it is called for those that move.
func (f *Fleet) ShardChanged(now sharding.Instant, i uint32) {
	f.followItem(i)
	f.followPreparation(now, i)
	if !f.t.Wanted(i) || f.t.Owner(i) == 0 && f.FailedOn(i) == "" { // a wait for a worker is no slow start
		f.shards.downSince[i] = 0
	}
	state, stops := f.t.State(i), f.shards.stopAt[i] > f.t.GrantedAt(i)
	if state == protocol.Homed && f.t.GrantedAt(i) != f.t.Cluster().Index() || state == protocol.Moving && stops {
		return // nothing changes for its owner
	}
	if state == protocol.Moving {
		f.shards.stopAt[i] = f.t.ShardChangedAt(i)
	}
	if d := f.pending.shards[i]; d.outcome != shardStopped || !f.t.Owns(i, d.epoch) {
		delete(f.pending.shards, i)
	}
	f.shards.told[i], f.shards.restarts[i] = false, noRestart
	if state == protocol.Unassigned || f.off.Calls && state == protocol.Homed {
		f.shards.setSince(i, 0)
		return
	}
	f.shards.setSince(i, max(now, 1))
	if state == protocol.Homed {
		if f.t.LastCause(i) == protocol.CauseEdited && f.startInterval() > 0 { // the scheduler has taken no token
			f.shards.restarts[i] = restartWaits
		}
		f.holdLoad(now, i)
		if d := f.shards.deaths[i]; d != nil {
			d.grantedAt = now
		}
	}
}

// changedAt returns the revision that a shard's owner must have seen. A stop is never revoked, so a later change of
// the target or the name does not count. A worker acknowledges a stop only once, and then waits for its renewal.
func (f *Fleet) changedAt(i uint32) uint64 {
	if f.t.State(i) == protocol.Moving && f.shards.stopAt[i] > f.t.GrantedAt(i) {
		return f.shards.stopAt[i]
	}
	return f.t.ShardChangedAt(i)
}

// reviewShards compares the lists of a call with the worker's shards.
func (f *Fleet) reviewShards(now sharding.Instant, n uint32, s *session, c *workerapi.Call, seen uint64) {
	t, listed := f.t, f.shards.listed
	for k, grants := range [...][]workerapi.Grant{c.Running, c.Busy, c.Failed} {
		for _, g := range grants {
			if t.Owns(g.Shard(), g.Epoch()) && t.Owner(g.Shard()) == n {
				listed[g.Shard()] = running + listing(k)
			}
		}
	}
	owned := slices.DeleteFunc(t.ShardsOf(n), func(i uint32) bool { return t.Owner(i) != n })
	s.health.serves = slices.ContainsFunc(owned, func(i uint32) bool {
		return listed[i] == running && f.HasRunFor(now, i, healthGrace) // a handler counts as started at once
	})
	f.discountWaits(now, seen, owned)
	for _, i := range owned {
		f.reviewShard(now, s, c, seen, i)
		listed[i] = unlisted
	}
}

func (f *Fleet) timeout() time.Duration {
	return time.Duration(f.t.WorkerSettings().Timeout) * time.Millisecond
}

// discountWaits follows the starts and stops that a call reports as ended. A worker's callbacks never overlap, so those
// that began later may have waited until now. The timeout then counts from now, unless it has already run out once.
func (f *Fleet) discountWaits(now sharding.Instant, seen uint64, owned []uint32) {
	x, earliest := &f.shards, now.Add(1)
	for _, i := range owned {
		ended := x.listed[i] == running
		if f.t.State(i) != protocol.Homed {
			ended = x.listed[i] == unlisted && seen >= f.changedAt(i)
		}
		if x.since[i] != 0 && (ended || x.listed[i] == failed) {
			earliest = min(earliest, x.since[i])
		}
	}
	for _, i := range owned {
		if x.since[i] >= earliest && now.Sub(x.since[i]) <= f.timeout() {
			x.queued[i] = now
		}
	}
}

func (f *Fleet) reviewShard(now sharding.Instant, s *session, c *workerapi.Call, seen uint64, i uint32) {
	t, listed, since := f.t, f.shards.listed[i], f.shards.since[i]
	state := t.State(i)
	acknowledges := state != protocol.Homed && (seen >= f.changedAt(i) || f.off.Seen)
	lost := state == protocol.Homed && seen >= t.ShardChangedAt(i) &&
		(listed == unlisted || listed == busy && since == 0 && s.lapsed)
	switch {
	case listed == failed && state == protocol.Homed:
		f.noteFailure(now, s, c, i, reasonOfFailure(c))
		f.pending.decide(i, t.Epoch(i), shardFailed)
	case listed == failed, listed == unlisted && acknowledges:
		f.pending.decide(i, t.Epoch(i), shardStopped)
	case state == protocol.Fenced:
		if now > f.leases.CoveredUntil(s.member, t.FencedAt(i)) || f.off.Covered {
			f.pending.decide(i, t.Epoch(i), shardLapsed)
		}
	case listed == running && state == protocol.Homed:
		if since != 0 {
			s.health.startedAt = now
			f.setPreparing(i, false)
		}
		if !s.health.worked {
			s.health.worked, s.health.workedAt = true, now
		}
		if t.Starting(i) {
			f.pending.started[i] = t.Epoch(i)
		}
		f.shards.restarts[i], f.shards.ranAt[i] = noRestart, cmp.Or(f.shards.ranAt[i], now)
		f.shards.setSince(i, 0)
		f.shards.downSince[i] = 0
		f.noteSurvival(now, s, i)
	case f.shards.restarts[i] == restartWaits, lost && f.shards.restarts[i] == noRestart && f.startInterval() > 0:
		f.shards.restarts[i] = restartWaits
		f.shards.setSince(i, max(now, 1))
	case since == 0: // it has been lost with a lease, or the term is new
		f.shards.setSince(i, max(now, 1))
	case s.withheld && listed == unlisted && state == protocol.Homed:
		f.shards.setSince(i, max(now, 1))
	case seen < f.changedAt(i) && !f.shards.told[i]: // the reply to this call is the first that has the change
		f.shards.setSince(i, max(now, 1))
		f.shards.told[i] = true
	case state == protocol.Homed && listed == unlisted && s.lacksCapacity.Has(i):
		if now.Sub(since) > f.timeout() {
			f.giveUpWithheld(now, s, i)
		}
	case state == protocol.Homed && t.Prepares(t.Owner(i)):
		if now.Sub(since) > f.prepareTimeout() {
			f.noteFailure(now, s, c, i, workerapi.LoadingTimedOut)
			f.setPreparing(i, true)
			f.pending.decide(i, t.Epoch(i), shardTimedOut)
		}
	case now.Sub(max(since, f.shards.queued[i])) > f.timeout():
		if state == protocol.Homed {
			f.noteFailure(now, s, c, i, workerapi.StartTimedOut)
		}
		f.pending.decide(i, t.Epoch(i), shardTimedOut)
	}
}

// noteFailure counts a failure against a shard, and perhaps against its worker.
func (f *Fleet) noteFailure(now sharding.Instant, s *session, c *workerapi.Call, i uint32, reason string) {
	if f.shards.failures[i].epoch == f.t.Epoch(i) {
		return
	}
	next, since := f.recentFailure(now, i).next(now, s.member.Node, reason), f.shards.since[i]
	s.health.troubledAt = now
	if f.blamesWorker(now, s, i, next) {
		s.health.noteFailure(now, reason, len(c.Running), since != 0 && f.shards.listed[i] == failed)
	}
	if since != 0 && next.count > 1 && len(c.Failed)+len(c.Busy) > 1 {
		s.part = (s.part + 1) % retryParts
		next.delay = time.Duration(s.part) * min(max(now.Sub(since), minPartGap), maxPartGap)
	}
	next.epoch = f.t.Epoch(i)
	f.shards.failures[i], f.shards.ranAt[i] = next, 0
}

// setPreparing changes the last failure of a shard, if it has one.
func (f *Fleet) setPreparing(i uint32, preparing bool) {
	if last, has := f.shards.failures[i]; has {
		last.preparing = preparing
		f.shards.failures[i] = last
	}
}

func reasonOfFailure(c *workerapi.Call) string {
	return cmp.Or(workerapi.Printable(c.Error), workerapi.NoReason)
}

// recentFailure returns the last failure of a shard, unless that counts as sound again. An attempt may outlast
// failureMemory, so the time does not run out during a start, and is longer after a preparation.
func (f *Fleet) recentFailure(now sharding.Instant, i uint32) failure {
	last, memory := f.shards.failures[i], failureMemory
	if last.preparing {
		memory += f.prepareTimeout() + f.longestPause(last)
	}
	starts := f.t.Owner(i) != 0 && f.shards.ranAt[i] == 0
	if now.Sub(last.at) > memory && !starts {
		return failure{}
	}
	return last
}

// next returns the failure that follows this one.
func (last failure) next(now sharding.Instant, worker sharding.NodeID, reason string) failure {
	all := slices.DeleteFunc(last.all, func(name sharding.NodeID) bool { return name == worker })
	all = append(all[max(len(all)+1-maxFailedOn, 0):], worker)
	return failure{count: last.count + 1, at: now, worker: worker, reason: reason, all: all}
}

// retryAt returns the end of the backoff, or 0 if there is none.
func (last failure) retryAt() sharding.Instant {
	if last.count < 2 {
		return 0
	}
	return last.at.Add(min(minBackoff<<min(last.count-2, 10), maxBackoff) + last.delay)
}

// lastFailure returns that of a shard whose last owner has failed to run it.
func (f *Fleet) lastFailure(i uint32) failure {
	if last := f.shards.failures[i]; last.epoch == f.t.Epoch(i) {
		return last
	}
	return failure{}
}

// ExceededLimit returns the setting by which a shard has just timed out.
func (f *Fleet) ExceededLimit(i uint32) string {
	if f.lastFailure(i).preparing {
		return "worker.prepare_timeout"
	}
	return "worker.timeout"
}

// FailedOn returns the name of a shard's last owner if the shard has failed there, or else "".
func (f *Fleet) FailedOn(i uint32) sharding.NodeID { return f.lastFailure(i).worker }

// FailedLatelyOn returns the names of the workers on which a shard has failed, until it counts as sound again. A fault
// that all workers have shared says nothing about them.
func (f *Fleet) FailedLatelyOn(now sharding.Instant, i uint32) []sharding.NodeID {
	if last := f.shards.failures[i]; now.Sub(last.at) <= failureMemory && last.at > f.shared.activeAt {
		return last.all
	}
	return nil
}

// Failure returns the worker on which a shard has failed last in this term and the reason, or two empty strings.
// The reason may hold data: see workerapi.Redact.
func (f *Fleet) Failure(i uint32) (worker sharding.NodeID, reason string) {
	last := f.shards.failures[i]
	if int(i) < len(f.shards.deaths) {
		if d := f.shards.deaths[i]; d != nil && d.count >= suspectAfter && d.at > last.at {
			return d.worker.Node, fmt.Sprintf("%d%s", d.count, workerapi.WorkersDied)
		}
	}
	return last.worker, last.reason
}

// RetryAt returns when a shard without an owner may get one.
func (f *Fleet) RetryAt(i uint32) sharding.Instant {
	return max(f.lastFailure(i).retryAt(), f.shards.deaths[i].retryAt())
}
