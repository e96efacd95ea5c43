package fleet

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// A shard that has failed is tried again at once, and then after a backoff that doubles from minBackoff.
	minBackoff = time.Second
	maxBackoff = time.Minute
	// failureMemory is how long after its last failure a shard counts as sound again.
	failureMemory = 5 * time.Minute
	// maxFailedOn is how many workers are remembered for a shard that keeps failing.
	maxFailedOn = 16
)

// shards is what the leader knows of a type's shards, besides the log.
type shards struct {
	since     []sharding.Instant // when its start, stop or fence began; 0 if it runs, or has no owner
	told      []bool             // its owner has called since it last changed
	inTransit int                // how many of those are not 0
	listed    []listing          // what the call in hand says; otherwise all are unlisted
	failures  map[uint32]failure
	metrics   map[string][]level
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
	epoch  sharding.Epoch
	at     sharding.Instant
	worker sharding.NodeID
	reason string
	all    []sharding.NodeID // the workers of the failures in a row, the latest last
}

func newShards(n uint32) shards {
	return shards{
		since: make([]sharding.Instant, n), listed: make([]listing, n), failures: map[uint32]failure{},
		told: make([]bool, n), metrics: map[string][]level{},
	}
}

func (s *shards) setSince(i uint32, since sharding.Instant) {
	if s.since[i] != 0 {
		s.inTransit--
	}
	if since != 0 {
		s.inTransit++
	}
	s.since[i] = since
}

// InTransit returns how many shards are starting or stopping.
func (f *Fleet) InTransit() int { return f.shards.inTransit }

// ShardChanged follows an entry that has changed a shard. At the start of a term, it is called for those that move.
func (f *Fleet) ShardChanged(now sharding.Instant, i uint32) {
	delete(f.pending.shards, i)
	f.shards.told[i] = false
	if f.t.State(i) == protocol.Unassigned || f.off.Calls && f.t.State(i) == protocol.Homed {
		f.shards.setSince(i, 0)
		return
	}
	f.shards.setSince(i, max(now, 1))
	if f.t.State(i) == protocol.Homed {
		f.holdLoad(now, i)
	}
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
	for _, i := range t.ShardsOf(n) {
		if t.Owner(i) == n {
			f.reviewShard(now, s, c, seen, i)
			listed[i] = unlisted
		}
	}
}

func (f *Fleet) reviewShard(now sharding.Instant, s *session, c *workerapi.Call, seen uint64, i uint32) {
	t, listed, since := f.t, f.shards.listed[i], f.shards.since[i]
	state := t.State(i)
	acknowledges := state != protocol.Homed && (seen >= t.ShardChangedAt(i) || f.off.Seen)
	timeout := time.Duration(t.WorkerSettings().Timeout) * time.Millisecond
	switch {
	case listed == failed && state == protocol.Homed:
		f.noteFailure(now, s, i, cmp.Or(workerapi.Printable(c.Error), "the worker gave no reason"), len(c.Running))
		f.pending.decide(i, t.Epoch(i), shardFailed)
	case listed == failed, listed == unlisted && acknowledges:
		f.pending.decide(i, t.Epoch(i), shardStopped)
	case state == protocol.Fenced:
		if now > f.leases.CoveredUntil(s.member, t.FencedAt(i)) || f.off.Covered {
			f.pending.decide(i, t.Epoch(i), shardLapsed)
		}
	case listed == running && state == protocol.Homed:
		f.shards.setSince(i, 0)
	case since == 0: // it has been lost with a lease, or the term is new
		f.shards.setSince(i, max(now, 1))
	case s.withheld && listed == unlisted && state == protocol.Homed:
		f.shards.setSince(i, max(now, 1))
	case seen < t.ShardChangedAt(i) && !f.shards.told[i]: // the reply to this call is the first that has the change
		f.shards.setSince(i, max(now, 1))
		f.shards.told[i] = true
	case now.Sub(since) > timeout:
		if state == protocol.Homed {
			f.noteFailure(now, s, i, "its start took longer than worker.timeout", len(c.Running))
		}
		f.pending.decide(i, t.Epoch(i), shardTimedOut)
	}
}

// noteFailure counts a failure against a shard. It also counts against the worker, unless the shard has just failed on
// another one.
func (f *Fleet) noteFailure(now sharding.Instant, s *session, i uint32, reason string, running int) {
	last := f.shards.failures[i]
	if last.epoch == f.t.Epoch(i) {
		return
	}
	if now.Sub(last.at) > failureMemory {
		last = failure{}
	}
	if last.count == 0 || last.worker == s.member.Node {
		s.health.noteFailure(now, reason, running)
	}
	all := slices.DeleteFunc(last.all, func(name sharding.NodeID) bool { return name == s.member.Node })
	all = append(all[max(len(all)+1-maxFailedOn, 0):], s.member.Node)
	f.shards.failures[i] = failure{last.count + 1, f.t.Epoch(i), now, s.member.Node, reason, all}
}

// lastFailure returns that of a shard whose last owner has failed to run it.
func (f *Fleet) lastFailure(i uint32) failure {
	if last := f.shards.failures[i]; last.epoch == f.t.Epoch(i) {
		return last
	}
	return failure{}
}

// FailedOn returns the name of a shard's last owner if the shard has failed there, or else "".
func (f *Fleet) FailedOn(i uint32) sharding.NodeID { return f.lastFailure(i).worker }

// FailedLatelyOn returns the names of the workers on which a shard has failed, until it counts as sound again.
func (f *Fleet) FailedLatelyOn(now sharding.Instant, i uint32) []sharding.NodeID {
	if last := f.shards.failures[i]; now.Sub(last.at) <= failureMemory {
		return last.all
	}
	return nil
}

// Failure returns the worker on which a shard has failed last in this term and the reason, or two empty strings.
func (f *Fleet) Failure(i uint32) (worker sharding.NodeID, reason string) {
	return f.shards.failures[i].worker, f.shards.failures[i].reason
}

// RetryAt returns when a shard without an owner may get one.
func (f *Fleet) RetryAt(i uint32) sharding.Instant {
	last := f.lastFailure(i)
	if last.count < 2 {
		return 0
	}
	return last.at.Add(min(minBackoff<<min(last.count-2, 10), maxBackoff))
}
