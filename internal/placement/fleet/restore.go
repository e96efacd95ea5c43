package fleet

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// Rule 8. A cluster that is rebuilt, or restored from a backup or from copies of its disks, has forgotten leases that
// may still run. So the leader pauses for as long as those can last: no worker joins, and none starts a shard.
//
// The pause is not in the log. A worker that is ahead gets no lease during it, so it is still ahead for the next
// leader, and the log shows that leader a recent restore.
//
// A restore's hold is a pause that lasts until its release, and that also ends the shards that run: the cluster may be
// a drill beside production. Shards keep their owners and epochs meanwhile, as if those had lost their leases.

const (
	pausedDetail = "the cluster has been restored, so this worker joins once earlier leases have expired, and " +
		"drover cluster release has ended any hold"
	heldDetail = "a restore holds the cluster, so this worker runs no shards until drover cluster release"
)

// Restored pauses starts, because the cluster that a restore replaces may have granted leases until now.
func (f *Fleet) Restored(now sharding.Instant) {
	f.pausedUntil = max(f.pausedUntil, now.Add(f.leaseOfType()))
}

func (f *Fleet) leaseOfType() time.Duration {
	return f.counted(time.Duration(f.t.WorkerSettings().Lease) * time.Millisecond)
}

func (f *Fleet) paused(now sharding.Instant) bool { return now < f.pausedUntil || f.t.Cluster().Held() }

// followsRestore reports whether the previous leader may have paused for a restore.
func (f *Fleet) followsRestore() bool {
	state := f.t.Cluster()
	restore := state.Restoring()
	if restore.Stage == 0 || restore.UnderWay() {
		return restore.UnderWay()
	}
	for _, t := range state.AllTypes() {
		restoredAt := int64(state.LostAt(t.Name()))
		if restore.Covers(t.Name()) && state.Now()-restoredAt < f.leaseOfType().Milliseconds() {
			return true
		}
	}
	return false
}

// noteAhead pauses starts if a call shows a revision or a grant that the log lacks. One pause in a term outlasts all
// forgotten leases, and no worker can prolong it.
func (f *Fleet) noteAhead(now sharding.Instant, c *workerapi.Call) {
	if f.sawAhead {
		return
	}
	isUnknown := func(g workerapi.Grant) bool {
		return g.Shard() < f.t.NumShards() && g.Epoch() > f.t.Epoch(g.Shard())
	}
	if c.Seen > f.t.Cluster().Revision().Index || slices.ContainsFunc(c.Running, isUnknown) {
		f.sawAhead = true
		f.Restored(now)
	}
}

// withholdStarts removes the shards that a worker does not hold yet from its reply.
func (s *session) withholdStarts(c *workerapi.Call, r *workerapi.Reply) {
	all, held := len(r.Run), map[workerapi.Grant]bool{}
	for _, g := range slices.Concat(c.Running, c.Busy) {
		held[g] = true
	}
	r.Run = slices.DeleteFunc(r.Run, func(g workerapi.Grant) bool { return !held[g] })
	s.withheld = len(r.Run) < all
}

// withholdAll removes all work from a worker's reply during a hold.
func (s *session) withholdAll(r *workerapi.Reply) {
	s.withheld = len(r.Run) > 0
	s.preparing = nil
	r.Run, r.Prepare = nil, nil
	r.Detail = cmp.Or(r.Detail, heldDetail)
}
