package fleet

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Trouble is what an operator should know of a shard. The values are part of the HTTP API.
type Trouble string

// The troubles, the most specific first.
const (
	Deadly  Trouble = "deadly"  // it is in quarantine, or the only suspect of several deaths
	Failing Trouble = "failing" // it has failed twice in a row and not run for long since, or cannot be prepared
	Unowned Trouble = "unowned" // for any other reason
	Down    Trouble = "down"    // it has an owner, but nobody has served it for over a lease
	Slow    Trouble = "slow"    // it is served, but its preparation has lasted for over a lease
)

const (
	// recoveredAfter is how long a failing shard has to run until it is no longer reported.
	recoveredAfter = time.Minute
	// longDown is how long a shard is down until it counts for an alert, or worker.timeout if that is longer. The
	// handoffs of a deploy must not count.
	longDown = time.Minute
)

// Served reports whether a shard's owner has said that it runs it, and has not been told to stop it.
func (f *Fleet) Served(i uint32) bool {
	return f.t.State(i) == protocol.Homed && !f.t.Starting(i) && f.shards.since[i] == 0
}

// adoptDowntimes treats the shards that are down at the start of a term as long down, since the log has no times.
func (f *Fleet) adoptDowntimes(now sharding.Instant) {
	for i := range f.t.NumShards() {
		if f.t.Wanted(i) && f.t.Owner(i) != 0 && !f.Served(i) {
			f.shards.downSince[i] = now.Add(-max(longDown, f.timeout(), f.lease()) - 1)
		}
	}
}

// isDownFor reports whether a shard has been starting, stopping or backing off for over some time, without running.
func (f *Fleet) isDownFor(now sharding.Instant, i uint32, d time.Duration) bool {
	since := f.shards.downSince[i]
	return since != 0 && now.Sub(since) > d && f.t.Wanted(i) && (f.t.Owner(i) != 0 || f.FailedOn(i) != "")
}

func (f *Fleet) lease() time.Duration {
	return time.Duration(f.t.WorkerSettings().Lease) * time.Millisecond
}

// Trouble returns that of a shard, or "".
func (f *Fleet) Trouble(now sharding.Instant, i uint32) Trouble {
	if int(i) >= len(f.shards.deaths) || !f.t.Wanted(i) {
		return ""
	}
	d, last := f.shards.deaths[i], f.shards.failures[i]
	repeats := f.recentFailure(now, i).count > 1 || last.count == 1 && last.epoch == 0
	lately := now.Sub(last.at) <= failureMemory || f.t.Owner(i) != 0 && f.shards.ranAt[i] == 0
	switch {
	case d != nil && (d.quarantines > 0 || d.suspects == 1 && d.count > suspectAfter):
		return Deadly
	case repeats && lately && !f.HasRunFor(now, i, recoveredAfter):
		return Failing
	case f.isStuck(now, last) && f.t.Newest(last.worker) != 0: // its owner may have run it all the time
		return Failing
	case f.t.Owner(i) == 0:
		return Unowned
	case f.isDownFor(now, i, f.lease()):
		return Down
	case f.slowFor(now, i) > 0:
		return Slow
	}
	return ""
}

// isStuck reports whether a failure is that of a preparation whose next attempt may not have ended yet.
func (f *Fleet) isStuck(now sharding.Instant, last failure) bool {
	return last.preparing && now.Sub(last.at) < f.prepareTimeout()+f.longestPause(last)
}

// slowFor returns how long a shard's preparation, start or stop has lasted, or 0 unless that is over a lease.
func (f *Fleet) slowFor(now sharding.Instant, i uint32) time.Duration {
	since := f.shards.since[i]
	if p := f.shards.preparations[i]; p != nil && since == 0 {
		since = p.since
	}
	if since == 0 || now.Sub(since) <= f.lease() {
		return 0
	}
	return now.Sub(since)
}

// Delay says which worker a slow shard waits for, and until when. It is empty for any other.
func (f *Fleet) Delay(now sharding.Instant, i uint32) string {
	t := f.t
	if int(i) >= len(f.shards.since) || f.slowFor(now, i) == 0 {
		return ""
	}
	slot, verb, key, limit := t.Owner(i), "starting", "timeout", f.timeout()
	switch {
	case f.shards.since[i] == 0:
		slot, verb, key, limit = t.Target(i), "preparing", "prepare_timeout", f.prepareTimeout()
	case t.State(i) != protocol.Homed:
		verb = "stopping"
	case t.Prepares(slot):
		key, limit = "prepare_timeout", f.prepareTimeout()
	}
	// A text that changed with every request would make a screen reader repeat it.
	lasted := f.lease().String()
	if minutes := int(f.slowFor(now, i).Minutes()); minutes > 0 {
		lasted = scheduler.Count(minutes, "minute")
	}
	return fmt.Sprintf("worker %s has been %s it for over %s, and worker.%s is %s",
		t.Cluster().MemberAt(slot).Node, verb, lasted, key, limit)
}
