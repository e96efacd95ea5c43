package fleet

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// One token bucket limits all starts to worker.start_rate. It holds those of one second, and at least one. The
// scheduler takes a token for each new owner. A shard that a worker has lost with its lease keeps its owner, so replies
// leave it out until it has a token too.

const restartDetail = "some shards wait for their turn to start again, because of worker.start_rate"

// restart is the state of a shard that its owner has lost with a lease.
type restart uint8

const (
	noRestart restart = iota
	restartWaits
	restartAdmitted
)

// startInterval returns the time in which one token accrues, or 0 if starts are not limited.
func (f *Fleet) startInterval() time.Duration {
	return time.Duration(f.t.WorkerSettings().StartEvery) * time.Microsecond
}

// refill returns the instant from which the tokens in the bucket have accrued. It may be before the machine's boot.
func (f *Fleet) refill(now sharding.Instant) sharding.Instant {
	return max(f.emptyAt, now.Add(-max(time.Second, f.startInterval())))
}

// StartsAvailable returns how many shards may start now.
func (f *Fleet) StartsAvailable(now sharding.Instant) int {
	if f.startInterval() == 0 {
		return sharding.MaxShards
	}
	return max(int(now.Sub(f.refill(now))/f.startInterval()), 0)
}

// ChargeStart takes the token for one start.
func (f *Fleet) ChargeStart(now sharding.Instant) {
	if f.startInterval() > 0 {
		f.emptyAt = f.refill(now).Add(f.startInterval())
	}
}

// paceRestarts removes the lost shards for which there is no token from a reply.
func (f *Fleet) paceRestarts(now sharding.Instant, c *workerapi.Call, r *workerapi.Reply) {
	if f.startInterval() == 0 {
		return
	}
	all, restarts := len(r.Run), f.shards.restarts
	running := slices.SortedFunc(slices.Values(c.Running), workerapi.Compare)
	r.Run = slices.DeleteFunc(r.Run, func(g workerapi.Grant) bool {
		if restarts[g.Shard()] != restartWaits {
			return false
		}
		if f.StartsAvailable(now) == 0 {
			_, runs := slices.BinarySearchFunc(running, g, workerapi.Compare) // a delayed call has said that it is lost
			return !runs
		}
		f.ChargeStart(now)
		restarts[g.Shard()] = restartAdmitted
		return false
	})
	if len(r.Run) < all && r.State == workerapi.Up { // nothing would end its wait, so it has to call again
		r.State, r.Detail = workerapi.Joining, restartDetail
	}
}
