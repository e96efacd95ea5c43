package region

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// After a handoff, the new owner holds a sender's messages until the earlier ones are forwarded or reported as lost. A
// former owner that is partitioned may do neither. So the holds of its shards are short while a partition lasts,
// wherever those shards move next. Other handoffs keep the full time, and stay lossless.

// partitionChanged lists the members that have the condition protocol.FaultPartition.
type partitionChanged struct{ Members []sharding.Member }

func (partitionChanged) event() {}

func (s *Session) tellPartition() {
	var members []sharding.Member
	for m, r := range s.members { // unordered: sorted below
		if r.Conditions.Has(protocol.FaultPartition) {
			members = append(members, m)
		}
	}
	if slices.SortFunc(members, compareMembers); !slices.Equal(members, s.partitioned) {
		s.partitioned = members
		s.emit(ToRegion{Event: partitionChanged{members}})
	}
}

func (r *Region) partitionChanged(ev partitionChanged) {
	r.partitioned = ev.Members
	for i := range r.shards {
		r.notePartition(&r.shards[i])
	}
}

func (r *Region) notePartition(sh *shard) {
	switch {
	case slices.Contains(r.partitioned, sh.home.Source), sh.hold && slices.Contains(r.partitioned, sh.source):
		sh.mayLack = true
	case len(r.partitioned) == 0:
		sh.mayLack = false
	}
}

func (r *Region) setUnreachable(peer sharding.Member, is bool) {
	r.unreachable = slices.DeleteFunc(r.unreachable, func(m sharding.Member) bool { return m == peer })
	if is {
		r.unreachable = append(r.unreachable, peer)
	}
}

func (r *Region) holdFor(sh *shard) time.Duration {
	if sh.mayLack {
		return r.cfg.HoldFor / 5
	}
	return r.cfg.HoldFor
}

// endedWay is the last range of this node's messages that went to a former owner.
type endedWay struct {
	dest    sharding.Member
	numbers span
	at      sharding.Instant
}

// giveUpWay tells the present owner not to wait for what went to a member that is gone, which may have lost its lease
// before it got a condition. What a member has forwarded just before its shutdown may still arrive.
func (r *Region) giveUpWay(sh *shard, gone sharding.Member) {
	w := sh.lastWay
	if w == nil || w.dest != gone {
		return
	}
	if sh.lastWay = nil; r.now.Sub(w.at) >= r.cfg.HoldFor && sh.way.lost.to == 0 && sh.way.dest != gone {
		sh.way.lost, sh.way.told = w.numbers, false
		r.tellGaps(sh)
	}
}
