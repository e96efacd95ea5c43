package scheduler

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// A shard that has to leave its owner, or needs a standby, tries every other node before it tries one again. Backoffs
// cannot ensure that: they expire during a long copy or the wait after it, and the same nodes would be chosen forever.

// failedTargets has, by shard, the nodes to which copies from its present owner have failed.
type failedTargets map[uint32]failedCopies

type failedCopies struct {
	owner   uint32 // its slot
	targets []sharding.Member
}

func (f failedTargets) add(i, owner uint32, target sharding.Member) {
	if !f.has(i, target) {
		f[i] = failedCopies{owner, append(f[i].targets, target)}
	}
}

func (f failedTargets) has(i uint32, target sharding.Member) bool {
	return slices.Contains(f[i].targets, target)
}

// follow forgets a shard that has another owner.
func (f failedTargets) follow(i, owner uint32) {
	if f[i].owner != owner {
		delete(f, i)
	}
}

// among returns the targets that have failed for any of some shards. If those are all the candidates, the shards begin
// anew.
func (f failedTargets) among(shards []uint32, candidates []sharding.Member) map[sharding.Member]bool {
	failed := map[sharding.Member]bool{}
	for _, i := range shards {
		for _, target := range f[i].targets {
			failed[target] = true
		}
	}
	if slices.ContainsFunc(candidates, func(who sharding.Member) bool { return !failed[who] }) {
		return failed
	}
	for _, i := range shards {
		delete(f, i)
	}
	return nil
}

// repeatsFailure reports whether an intent would keep a shard from leaving its owner, by a copy that has failed before.
func (f *failures) repeatsFailure(in *Intent) bool {
	return in.Role == Owner && f.targets.has(in.Shard, in.Target) && f.view.needsCopy(in) && f.view.hasToLeave(in.Shard)
}
