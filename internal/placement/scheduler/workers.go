package scheduler

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A worker type has the same sources of moves as any other, with workers as its nodes. These things differ (see also
// the table in kinds.go, starts.go and quarantine.go):
//
//   - A slow start or stop is the user's own, and no sign of overload. So the window is a fixed part of the shards. It
//     also limits drains, pins and rules, but not the shards of a worker that ends or is unhealthy.
//   - worker.start_rate limits all starts. A move is only planned in its turn, so its owner works until then.
//   - A worker with worker.max_shards is no candidate for more.
//   - After a worker has ended young, a new one may be in a crash loop. For a lease, it then gets shards that need an
//     owner, but none by an optional move.
//   - A worker that ends waits for no successor.

// Fleet is what the leader knows of a type's workers, besides the log. Package fleet documents the methods.
type Fleet interface {
	Established(sharding.Member) bool
	Proven(sharding.Member) bool
	Congested(now sharding.Instant) bool
	NewWorkersFail() bool
	Outage() bool
	FailedOn(shard uint32) sharding.NodeID
	FailedLatelyOn(now sharding.Instant, shard uint32) []sharding.NodeID
	InTransit() int
	Preparing() int
	MoveAt(shard uint32) sharding.Instant
	ForgetLoad(shard uint32)

	StartsAvailable(now sharding.Instant) int
	ChargeStart(now sharding.Instant)

	SharesFault(sharding.Member) bool
	KeepsShards(now sharding.Instant, who sharding.Member) bool

	Suspect(shard uint32) (of sharding.Member, suspects int)
	Apart(shard uint32, workers []sharding.Member) sharding.Member
	Quarantined(shard uint32) bool
	Isolated() []uint32
	JoinedInQuarantine(sharding.Member) bool
}

func (v *View) hasCapacity(who sharding.Member) bool {
	return v.Fleet == nil || v.Capacity(v.Cluster().SlotOf(who)) > 0
}

// trimOwners removes the owners that a strategy may not choose. It knows neither worker.max_shards nor quarantines.
func (v *View) trimOwners(shards []uint32, owners []sharding.Member) {
	if v.Fleet == nil {
		return
	}
	given := map[sharding.Member]int{}
	for k, who := range owners {
		given[who]++
		if given[who] > v.Capacity(v.Cluster().SlotOf(who)) || v.Fleet.Quarantined(shards[k]) {
			owners[k] = sharding.Member{}
		}
	}
}

// hideUnfitWorkers removes the candidates to which the moves of a call would be refused. A rebalance keeps those that
// have shards, because a strategy may empty a node that is no candidate.
func (v *View) hideUnfitWorkers(c *Call) {
	if v.Fleet == nil {
		return
	}
	c.Input.Candidates = unlessAll(c.Input.Candidates, func(n int) bool {
		who := c.members[n]
		if c.Op == pluginapi.OpAllocate {
			return !v.hasCapacity(who)
		}
		return !v.Fleet.Proven(who) && v.Cluster().ShardCount(v.Cluster().SlotOf(who)) == 0
	})
}

// The reasons for which the move of one shard to a worker is refused, although that of another may be admitted.
const (
	failedThere = "the shard has lately failed on that worker"
	suspected   = "the last workers of the shard have died, so it stays apart from the shards that were with it"
)

// showRefused shows the shards whose moves were lately refused for those reasons as pinned to their owners. Otherwise a
// strategy would propose the same moves again, and no others.
func (l *refusalLog) showRefused(in *pluginapi.Snapshot) {
	v, pins := l.view, len(in.Pinned)
	for i, r := range l.last { // unordered: sorted below
		lasts := r.reason == suspected && v.isSuspect(i) ||
			r.reason == failedThere && slices.Contains(v.Fleet.FailedLatelyOn(v.Now(), i), r.target)
		if lasts && r.cause == Rebalance && r.epoch == v.Epoch(i) && v.Owner(i) != 0 && v.RequestedPin(i) == "" &&
			v.Now().Sub(r.at) < refusalLasts {
			in.Pinned = append(in.Pinned, pluginapi.Pin{Shard: i, Node: in.OwnerOf(i)})
		}
	}
	if len(in.Pinned) > pins {
		slices.SortStableFunc(in.Pinned, func(a, b pluginapi.Pin) int { return cmp.Compare(a.Shard, b.Shard) })
		in.Pinned = slices.CompactFunc(in.Pinned, func(a, b pluginapi.Pin) bool { return a.Shard == b.Shard })
	}
}

// avoidFailedWorkers keeps the shards of an allocation from where they are likely to be lost again.
func (v *View) avoidFailedWorkers(c *Call, pending map[uint32]pendingAllocation) {
	fleet := v.Fleet
	if fleet == nil {
		return
	}
	failed, lately := map[sharding.NodeID]bool{}, map[sharding.NodeID]bool{}
	for _, i := range c.Shards {
		if pending[i].declined {
			continue
		}
		failed[fleet.FailedOn(i)] = true
		for _, name := range fleet.FailedLatelyOn(v.Now(), i) {
			lately[name] = true
		}
	}
	in, first := c.Input, c.Shards[0]
	apart := c.cause == Allocation && v.isSuspect(first) && !pending[first].declined
	if fleet.NewWorkersFail() && !apart {
		in.Candidates = unlessAll(in.Candidates, func(n int) bool { return !fleet.Established(c.members[n]) })
	}
	in.Candidates = unlessAll(in.Candidates, func(n int) bool { return failed[c.members[n].Node] })
	in.Candidates = unlessAll(in.Candidates, func(n int) bool { return lately[c.members[n].Node] })
	if apart && len(in.Candidates) > 0 {
		v.keepApart(c)
	}
}
