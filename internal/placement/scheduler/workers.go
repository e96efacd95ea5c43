package scheduler

import (
	"cmp"
	"slices"
	"time"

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
	StartTimeout(slot uint32) time.Duration
	HasRunFor(now sharding.Instant, shard uint32, d time.Duration) bool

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
		isSuspect := r.reason == suspected && v.isSuspect(i)
		hasFailed := r.reason == failedThere && slices.Contains(v.Fleet.FailedLatelyOn(v.Now(), i), r.target)
		lasts := isSuspect || hasFailed || v.Fleet.Quarantined(i)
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
