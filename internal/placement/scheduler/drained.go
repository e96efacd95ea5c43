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

type drained struct {
	shards    map[uint32]drainedShard
	ending    []uint32         // the slots of the hosts that are shutting down
	holdUntil sharding.Instant // rebalancing may wait until then
	next      sharding.Instant // of the next scan
}

type drainedShard struct {
	from  sharding.NodeID
	since sharding.Instant // its handoff
	back  bool             // that node was a candidate at the last scan
}

// returnsAfterDrain reports whether the type's shards do.
func (s *Scheduler) returnsAfterDrain() bool {
	if s.view.Fleet != nil { // only kept shards do
		return s.view.LongestKeepFor() > 0
	}
	return s.view.SurvivesMove() && !s.view.HasReplicas() && s.hasIdleMoves()
}

// keepsShards reports whether a node shuts down, and its shards are to wait for it.
func (s *Scheduler) keepsShards(n *metadata.Node) bool {
	return n.Ends && n.KeepFor > 0 && s.hasIdleMoves()
}

// awaitsDrainedNode reports whether rebalancing has to wait.
func (s *Scheduler) awaitsDrainedNode() bool {
	d := &s.drained
	return len(d.ending)+len(d.shards) > 0 && s.view.Now() < d.holdUntil
}

func (s *Scheduler) holdRebalancing() {
	s.drained.holdUntil = s.view.Now().Add(min(ReturnTimeout, s.group.replaceAfter()))
}

// followDrained notes that a shard has left a draining node, or has moved on since.
func (s *Scheduler) followDrained(i uint32) {
	from := s.view.PreviousOwner(i)
	if from == "" || !s.returnsAfterDrain() {
		delete(s.drained.shards, i)
		return
	}
	age, version := s.view.Age(i)
	known := version >= protocol.VersionOfIdleMoves // an older entry does not say whether all keys were released
	if s.view.IsKept(i) || known && age < s.group.replaceAfter() && s.drained.shards[i].from != from {
		s.drained.shards[i] = drainedShard{from: from, since: s.view.Now().Add(-age)}
		s.holdRebalancing()
	}
}

// followShutdowns notes the hosts that are shutting down.
func (s *Scheduler) followShutdowns() {
	if !s.returnsAfterDrain() {
		return
	}
	before := s.drained.ending
	s.drained.ending = nil
	for _, slot := range s.view.Slots() {
		if n := s.view.Node(slot); n.Ends && n.Hosts {
			s.drained.ending = append(s.drained.ending, slot)
			if !slices.Contains(before, slot) {
				s.holdRebalancing()
			}
		}
	}
}

// returnDrained is the source for shards whose previous owner is back.
func (s *Scheduler) returnDrained() {
	v, d, now := s.view, &s.drained, s.view.Now()
	if len(d.shards) == 0 || s.deciding || now < d.next || v.Overdue() {
		return
	}
	d.next = now.Add(max(returnEvery, 50*ScanInterval(len(d.shards))))
	v.Charge(len(d.shards), costOfStandbys)
	b := s.newBatch(DrainReturn)
	for _, i := range slices.Sorted(maps.Keys(d.shards)) {
		shard := d.shards[i]
		previous := v.NodeNamed(shard.from).Member
		back := s.IsCandidate(previous)
		if back && !shard.back {
			s.holdRebalancing()
		}
		shard.back = back
		d.shards[i] = shard
		switch {
		case v.IsKept(i): // see allocateKept
		case back && now >= d.holdUntil, !back && now.Sub(shard.since) >= s.group.replaceAfter(), v.Pin(i) != "":
			delete(d.shards, i)
		case back && !b.full() && !s.mustLeave(s.ownerOf(i), i):
			r := s.admit(&b, s.intent(DrainReturn, i, previous, reasonDrainReturn))
			if r.reason == outranked || s.follows(i) { // waiting would not help
				delete(d.shards, i)
			}
		}
	}
	s.start(s.decision(DrainReturn, reasonDrainReturn), b.admitted)
}

// keptUntil returns when a shard stops waiting for its previous owner, or 0 if it does not wait. That node's own
// keep_for has gone with its registration, so the longest one of the remaining hosts counts.
func (s *Scheduler) keptUntil(i uint32, keepFor time.Duration) sharding.Instant {
	shard, is := s.drained.shards[i]
	if pin := s.view.Pin(i); !is || !s.view.IsKept(i) || pin != "" && pin != shard.from {
		return 0
	}
	return shard.since.Add(keepFor)
}

// allocateKept gives kept shards to their previous owners, or lets them wait for those. It returns the other shards.
func (s *Scheduler) allocateKept(shards []uint32) (others []uint32) {
	if len(s.drained.shards) == 0 {
		return shards
	}
	v, call, keepFor := s.view, &Call{}, s.view.LongestKeepFor()
	var owners []sharding.Member
	given := map[sharding.Member]int{}
	for _, i := range shards {
		until, previous := s.keptUntil(i, keepFor), v.NodeNamed(s.drained.shards[i].from).Member
		switch {
		case s.IsCandidate(previous) && given[previous] >= v.Capacity(v.Cluster().SlotOf(previous)):
			others = append(others, i)
		case until != 0 && s.IsCandidate(previous):
			if len(owners) < s.mayStart() {
				given[previous]++
				call.Shards, owners = append(call.Shards, i), append(owners, previous)
			}
		case v.Now() < until:
			s.allocation.postpone([]uint32{i}, v.Now().Add(returnEvery))
			s.holdRebalancing()
		default:
			others = append(others, i)
		}
	}
	if owners == nil {
		return others
	}
	call.Seq, _ = v.Strategy()
	reply := &Reply{}
	reply.Homes.Reason = reasonDrainReturn
	s.assign(call, reply, owners)
	return nil // the others are still due after that entry
}
