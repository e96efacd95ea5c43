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
	Slow    Trouble = "slow"    // its preparation, start or stop has lasted for over a lease
)

// recoveredAfter is how long a failing shard has to run until it is no longer reported.
const recoveredAfter = time.Minute

// Trouble returns that of a shard, or "".
func (f *Fleet) Trouble(now sharding.Instant, i uint32) Trouble {
	if int(i) >= len(f.shards.deaths) || !f.t.Wanted(i) {
		return ""
	}
	d, last := f.shards.deaths[i], f.shards.failures[i]
	repeats := last.count > 1 || last.count == 1 && last.epoch == 0
	switch {
	case d != nil && (d.quarantines > 0 || d.suspects == 1 && d.count > suspectAfter):
		return Deadly
	case repeats && now.Sub(last.at) <= failureMemory && !f.hasRunFor(now, i, recoveredAfter):
		return Failing
	case f.isStuck(now, last) && f.t.Newest(last.worker) != 0: // its owner may have run it all the time
		return Failing
	case f.t.Owner(i) == 0:
		return Unowned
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
	if p := f.shards.preparations[i]; p != nil {
		since = p.since
	}
	if since == 0 || now.Sub(since).Milliseconds() <= f.t.WorkerSettings().Lease {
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
	case f.shards.preparations[i] != nil:
		slot, verb, key, limit = t.Target(i), "preparing", "prepare_timeout", f.prepareTimeout()
	case t.State(i) != protocol.Homed:
		verb = "stopping"
	case t.Prepares(slot):
		key, limit = "prepare_timeout", f.prepareTimeout()
	}
	// A text that changed with every request would make a screen reader repeat it.
	lasted := (time.Duration(t.WorkerSettings().Lease) * time.Millisecond).String()
	if minutes := int(f.slowFor(now, i).Minutes()); minutes > 0 {
		lasted = scheduler.Count(minutes, "minute")
	}
	return fmt.Sprintf("worker %s has been %s it for over %s, and worker.%s is %s",
		t.Cluster().MemberAt(slot).Node, verb, lasted, key, limit)
}
