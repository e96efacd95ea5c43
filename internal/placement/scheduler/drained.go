package scheduler

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard whose state is in a database or behind a proxy returns to the node from which it was drained, if that is a
// candidate again within replace_after. The log has that node already (metadata.Type.PreviousOwner), so a new leader
// knows it too. A proxy's shard returns only if that closes no connection, and only while rebalancing waits.
//
// Rebalancing waits for ReturnTimeout after each step: a node begins to shut down, hands off a shard, or is back. So
// in a rolling restart, the shards of each node go to the one that has just restarted, and need no second move.
//
// With proxy.keep_for, a node that shuts down hands its shards to nobody, and their allocation waits for it.

// drainReturner is the source for shards that have left a draining node which is back.
type drainReturner struct {
	env
	starts *startLimiter

	shards    map[uint32]drainedShard // those that may still return
	ending    []uint32                // the slots of the hosts that are shutting down
	holdUntil sharding.Instant        // rebalancing may wait until then
	next      sharding.Instant        // of the next scan
}

type drainedShard struct {
	from  sharding.NodeID
	since sharding.Instant // its handoff
	back  bool             // that node was a candidate at the last scan
}

// returnsAfterDrain reports whether the type's shards do.
func (v *View) returnsAfterDrain() bool {
	if v.Fleet != nil { // only kept shards do
		return v.LongestKeepFor() > 0
	}
	return v.SurvivesMove() && !v.HasReplicas() && v.hasIdleMoves()
}

// keepsShards reports whether a node shuts down, and its shards are to wait for it.
func (v *View) keepsShards(n *metadata.Node) bool {
	return n.Ends && n.KeepFor > 0 && v.hasIdleMoves()
}

// awaitsDrainedNode reports whether rebalancing has to wait.
func (d *drainReturner) awaitsDrainedNode() bool {
	return len(d.ending)+len(d.shards) > 0 && d.view.Now() < d.holdUntil
}

// holdRebalancing makes rebalancing wait for the next step of a restart.
func (d *drainReturner) holdRebalancing() {
	d.holdUntil = d.view.Now().Add(d.view.config.returnTimeout())
}

// follow notes that a shard has left a draining node, or has moved on since.
func (d *drainReturner) follow(i uint32) {
	from := d.view.PreviousOwner(i)
	if from == "" || !d.view.returnsAfterDrain() {
		delete(d.shards, i)
		return
	}
	age, version := d.view.Age(i)
	known := version >= protocol.VersionOfIdleMoves // an older entry does not say whether all keys were released
	if d.view.IsKept(i) || known && age < d.view.config.replaceAfter() && d.shards[i].from != from {
		d.shards[i] = drainedShard{from: from, since: d.view.Now().Add(-age)}
		d.holdRebalancing()
	}
}

// followShutdowns notes the hosts that are shutting down.
func (d *drainReturner) followShutdowns() {
	if !d.view.returnsAfterDrain() {
		return
	}
	before := d.ending
	d.ending = nil
	for _, slot := range d.view.Slots() {
		if n := d.view.Node(slot); n.Ends && n.Hosts {
			d.ending = append(d.ending, slot)
			if !slices.Contains(before, slot) {
				d.holdRebalancing()
			}
		}
	}
}

// run returns the shards whose previous owner is back, and forgets those that have waited too long.
func (d *drainReturner) run() {
	v, now := d.view, d.view.Now()
	if len(d.shards) == 0 || d.moves.deciding || now < d.next || v.Overdue() {
		return
	}
	d.next = now.Add(max(returnEvery, 50*ScanInterval(len(d.shards))))
	v.Charge(len(d.shards), costOfStandbys)
	b := d.newBatch(DrainReturn)
	for _, i := range slices.Sorted(maps.Keys(d.shards)) {
		shard := d.shards[i]
		previous := v.NodeNamed(shard.from).Member
		back := d.hosts.isCandidate(previous)
		if back && !shard.back {
			d.holdRebalancing()
		}
		shard.back = back
		d.shards[i] = shard
		switch {
		case v.IsKept(i): // see preallocate
		case back && now >= d.holdUntil, !back && now.Sub(shard.since) >= v.config.replaceAfter(), v.Pin(i) != "":
			delete(d.shards, i)
		case back && !b.full() && !v.mustLeave(v.ownerOf(i), i):
			r := d.admit(&b, v.intent(DrainReturn, i, previous, reasonDrainReturn))
			if r.reason == outranked || d.colocation.follows(i) || v.verdict(i, previous).Forbids() {
				delete(d.shards, i) // waiting would not help
			}
		}
	}
	d.start(v.decision(DrainReturn, reasonDrainReturn), b.admitted)
}

// keptUntil returns when a shard stops waiting for its previous owner, or 0 if it does not wait. That node's own
// keep_for has gone with its registration, so the longest one of the remaining hosts counts.
func (d *drainReturner) keptUntil(i uint32, keepFor time.Duration) sharding.Instant {
	shard, is := d.shards[i]
	if pin := d.view.Pin(i); !is || !d.view.IsKept(i) || pin != "" && pin != shard.from {
		return 0
	}
	return shard.since.Add(keepFor)
}

// preallocate gives kept shards to their previous owners, or lets them wait for those.
func (d *drainReturner) preallocate(a assigner, shards []uint32) (others []uint32) {
	if len(d.shards) == 0 {
		return shards
	}
	v, keepFor := d.view, d.view.LongestKeepFor()
	var assigned []uint32
	var owners []sharding.Member
	reserved := v.constraints.Reserve()
	for _, i := range shards {
		until, previous := d.keptUntil(i, keepFor), v.NodeNamed(d.shards[i].from)
		isBack, verdict := d.hosts.isCandidate(previous.Member), v.constraints.Check(i, previous.Slot)
		switch {
		case previous.Registered && verdict.Forbids(), isBack && verdict.Excludes():
			others = append(others, i)
		case until != 0 && isBack:
			if len(owners) < d.starts.available() {
				reserved.Add(i, previous.Member)
				assigned, owners = append(assigned, i), append(owners, previous.Member)
			}
		case v.Now() < until:
			a.postpone([]uint32{i}, v.Now().Add(returnEvery))
			d.holdRebalancing()
		default:
			others = append(others, i)
		}
	}
	reserved.Release()
	if owners == nil {
		return others
	}
	a.assignTo(assigned, owners, reasonDrainReturn)
	return nil
}
