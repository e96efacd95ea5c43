package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// Package fleet finds the shards that may kill their workers (deaths.go). The scheduler keeps them from others:
//
//   - The suspects of one death are allocated in parts, each with one candidate, and are not rebalanced.
//   - While a shard is in quarantine, or about to be, one worker without shards is the spare, which is no candidate.
//     Quarantined shards start only there, one at a time.
//
// If no worker is empty, as after a deploy, the spare is one that has joined since a quarantined shard's last fatal
// start, and it is evacuated. So each start that kills the spare takes a new process, and if nothing restarts the dead
// ones, the fleet does not shrink further.

const (
	// maxParts bounds the strategy calls for the suspects of one death.
	maxParts = 32
	// quarantineRetry is how often a quarantined shard whose backoff has ended looks for a spare.
	quarantineRetry = 250 * time.Millisecond
)

// quarantine is the preallocator for quarantined shards.
type quarantine struct {
	view  *View
	hosts *hosts

	checked uint64 // the log index at which the spare was last chosen
}

// chooseSpare reports whether another worker, or none, is the spare now.
func (q *quarantine) chooseSpare() bool {
	v, before := q.view, q.hosts.spare
	if v.Fleet == nil || len(v.Fleet.Isolated()) == 0 && before.IsZero() || q.checked == v.Cluster().Index() {
		return false
	}
	q.checked, q.hosts.spare = v.Cluster().Index(), sharding.Member{}
	workers, isolated := q.hosts.findCandidates(v.Living()), v.Fleet.Isolated()
	// The other shards come first.
	others := v.NumWanted()
	for _, i := range isolated {
		if v.Fleet.Quarantined(i) {
			others--
		}
	}
	if len(isolated) > 0 && (len(workers)-1)*int(v.WorkerSettings().MaxShards) >= others {
		if slices.Contains(workers, before) {
			workers = slices.Insert(workers, 0, before)
		}
		// The worker of a trial comes first, even if it was unhealthy for a while. It would otherwise get sound shards.
		k := slices.IndexFunc(workers, func(who sharding.Member) bool { return q.isTrying(who) && q.canBeSpare(who) })
		if k < 0 {
			k = slices.IndexFunc(workers, func(who sharding.Member) bool { return q.isEmpty(who) && q.canBeSpare(who) })
		}
		if k < 0 && !v.Cluster().Paused() {
			k = slices.IndexFunc(workers, func(who sharding.Member) bool {
				return v.Fleet.JoinedInQuarantine(who) && q.canBeSpare(who)
			})
		}
		if k >= 0 {
			q.hosts.spare = workers[k]
		}
	}
	return q.hosts.spare != before
}

func (q *quarantine) isEmpty(who sharding.Member) bool {
	return len(q.view.UnorderedShardsOf(q.view.Cluster().SlotOf(who))) == 0
}

// isTrying reports whether a worker's only shard is a quarantined one.
func (q *quarantine) isTrying(who sharding.Member) bool {
	v, slot := q.view, q.view.Cluster().SlotOf(who)
	return len(v.UnorderedShardsOf(slot)) == 1 && v.Fleet.Quarantined(v.ShardsOf(slot)[0])
}

func (q *quarantine) canBeSpare(who sharding.Member) bool {
	v := q.view
	isPinnedHere := func(i uint32) bool { return v.Pin(i) == who.Node && !v.Fleet.Quarantined(i) }
	isOther := func(other sharding.Member) bool { return other != who }
	needsIt := func(i uint32) bool { // no other worker is permitted
		class := v.ClassOf(i)
		return class != 0 && !v.Fleet.Quarantined(i) &&
			!slices.ContainsFunc(v.constraints.InClass(class, q.hosts.candidates), isOther)
	}
	return !slices.ContainsFunc(v.Pinned(), isPinnedHere) &&
		!slices.ContainsFunc(v.ShardsOf(v.NodeOf(who).Slot), needsIt) &&
		slices.ContainsFunc(v.Fleet.Isolated(), func(i uint32) bool { return q.permits(i, who) })
}

// permits reports whether a shard could be tried on a worker, once that is empty.
func (q *quarantine) permits(i uint32, who sharding.Member) bool {
	v := q.view
	return !v.constraints.CheckAlone(i, v.NodeOf(who).Slot).Excludes() && !v.PinnedElsewhere(i, who)
}

// preallocate gives a quarantined shard to the spare if that is free, and lets the others wait.
func (q *quarantine) preallocate(a assigner, shards []uint32) (others []uint32) {
	v, spare := q.view, q.hosts.spare
	if v.Fleet == nil || len(v.Fleet.Isolated()) == 0 {
		return shards
	}
	for _, i := range shards {
		switch {
		case !v.Fleet.Quarantined(i):
			others = append(others, i)
		case !spare.IsZero() && !v.verdict(i, spare).Excludes() && !v.PinnedElsewhere(i, spare):
			a.assignTo([]uint32{i}, []sharding.Member{spare}, metadata.ReasonTrial)
			return nil
		default:
			a.postpone([]uint32{i}, v.Now().Add(quarantineRetry))
		}
	}
	return others
}

// explain says what a quarantined shard without an owner waits for.
func (q *quarantine) explain(backoff sharding.Instant) string {
	next := "waits for a worker without other shards: start one"
	if q.view.Now() < backoff {
		next = fmt.Sprintf("is tried again in %s, on a worker without other shards", q.view.timeUntil(backoff))
	}
	return "it is in quarantine, and " + next + "; drover shard move starts it at once"
}

// Spare returns the worker that is kept for quarantined shards, or zero, and says so for an operator.
func (s *Scheduler) Spare() (who sharding.Member, note string) {
	if s.hosts.spare.IsZero() || len(s.view.Fleet.Isolated()) == 0 {
		return sharding.Member{}, ""
	}
	i, why := s.view.Fleet.Isolated()[0], "is suspected of killing its workers"
	if s.view.Fleet.Quarantined(i) {
		why = "is in quarantine"
	}
	return s.hosts.spare, fmt.Sprintf("kept as a spare, because shard %s %s", s.view.Label(i), why)
}

// isSuspect reports whether a shard may be what has killed its last workers.
func (v *View) isSuspect(i uint32) bool {
	_, suspects := v.Fleet.Suspect(i)
	return suspects > 0 || v.Fleet.Quarantined(i)
}

// nextPart cuts the shards of an allocation to the sound ones, or else to the suspects that one worker is to get.
func (v *View) nextPart(shards []uint32, workers int) []uint32 {
	if v.Fleet == nil || !slices.ContainsFunc(shards, v.isSuspect) {
		return shards
	}
	if sound := slices.DeleteFunc(slices.Clone(shards), v.isSuspect); len(sound) > 0 {
		return sound
	}
	dead, suspects := v.Fleet.Suspect(shards[0])
	shards = slices.DeleteFunc(shards, func(i uint32) bool {
		of, _ := v.Fleet.Suspect(i)
		return of != dead
	})
	parts := min(workers, maxParts)
	return shards[:min(len(shards), (suspects+parts-1)/parts)]
}
