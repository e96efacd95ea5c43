package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A shard leaves an unhealthy owner in the cheapest way that can work, whatever its strategy or pin says:
//
//   - If a healthier node has its state, as a standby or through a database, it moves at once. An owner that is
//     unresponsive, or has a network or database fault, may never complete a handoff. Its shards are fenced and
//     released instead.
//   - Otherwise the state has to be copied, or is discarded. That waits until the fault has lasted as long as a lease,
//     which is the outage that the operator has chosen to tolerate. A slow disk is no reason for either.

const evacuateEvery = 250 * time.Millisecond

// evacuation is what is to be done for one owner's shards.
type evacuation struct {
	fence    []protocol.ShardEpoch
	promote  []protocol.Move
	allocate []uint32
}

// driveEvacuation attends to one unhealthy owner at a time, in turn.
func (m *Machine) driveEvacuation(r *run, t *typeState) {
	s := m.state
	if m.at < r.evacuateAt || r.phase != idle || len(r.candidates) == 0 || m.cfg.Off.Health.Evacuate {
		return
	}
	r.evacuateAt = m.at.Add(evacuateEvery)
	members := s.members()
	for range members {
		r.evacuated = (r.evacuated + 1) % len(members)
		n := members[r.evacuated]
		if !s.severityAt(t, n).sheds() || len(s.indexOf(t).bySlot[n]) == 0 {
			continue
		}
		switch e := m.evacuationOf(r, t, n); {
		case len(e.fence) > 0:
			r.phase, r.evacuateAt = deciding, 0
			body := &protocol.FenceShards{Type: t.name, Shards: e.fence, Cause: protocol.CauseHealth}
			m.proposeFor(r, &protocol.Entry{Kind: protocol.KindFenceShards, FenceShards: body},
				func(Result) { r.phase = idle })
		case len(e.promote) > 0:
			why := fmt.Sprintf("node %s is unhealthy: %s", s.slots[n].member.Node, messagesOf(s.conditionsAt(n)))
			m.plan(r, t, protocol.Decision{Cause: protocol.CauseHealth, Seq: t.strategy.seq, Reason: clip(why)},
				e.promote)
		case len(e.allocate) > 0:
			r.reallocateAt = m.at.Add(repeatEvery)
			m.askAllocate(r, t, e.allocate, protocol.CauseHealth)
		default:
			continue
		}
		return
	}
}

func (m *Machine) evacuationOf(r *run, t *typeState, n uint32) (e evacuation) {
	s := m.state
	owner, grade := s.slots[n].member, s.severityAt(t, n)
	noDatabase := func(c protocol.Condition) bool { return c.Fault == protocol.FaultDatabase && c.Type == t.name }
	conditions := s.conditionsAt(n)
	stuck := !conditions.Connected() || conditions.Unresponsive() || slices.ContainsFunc(conditions, noDatabase)
	fences := stuck && !m.cfg.Off.Health.Fence
	healthier := func(who sharding.Member) bool { return s.severityAt(t, s.lookup[who]) < grade }
	hasTarget := slices.ContainsFunc(r.candidates, healthier)
	heirs := maps.Clone(s.holders(t)) // a draining one can inherit a released shard, but is no target for a move
	maps.DeleteFunc(heirs, func(_ sharding.Incarnation, h uint32) bool {
		who := s.slots[h].member
		unproven := healthier(who) && m.health.Unproven(who, t.name) && hasTarget && !m.isCandidate(r, who)
		return s.rankAsHeir(t, h) >= s.rankAsHeir(t, n) || unproven || !fences && !s.fit(t, who)
	})
	symptoms := slices.DeleteFunc(m.health.Symptoms(owner, time.Duration(s.settings.LeaseTTL)*time.Millisecond),
		func(c protocol.Condition) bool { return c.Fault == protocol.FaultSlowDisk })
	lasted, unreachable := severityFor(t, symptoms).sheds(), m.health.Cut(m.cfg.Self, owner)
	room, promoted := int(m.leaveRoom(r, t)), map[uint32]int{}
	for _, i := range union(s.indexOf(t).bySlot[n]) {
		if t.owner[i] != n || t.state[i] == protocol.Fenced || len(e.fence) == homesPerEntry {
			continue
		}
		heir := s.heirOf(t, i, heirs, promoted)
		shared := t.persistence != "" && !t.keepsState()
		switch {
		case heir == 0 && !hasTarget:
		case fences && (heir != 0 || shared || t.persistence == "" && lasted && unreachable):
			e.fence = append(e.fence, protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: t.epoch[i]})
		case t.busy(i) || len(e.promote)+len(e.allocate) >= room:
		case heir != 0:
			promoted[heir]++
			e.promote = append(e.promote, protocol.Move{
				Shard: sharding.ShardID(i), From: owner, Epoch: t.epoch[i], Target: s.slots[heir].member,
			})
		case (shared || lasted) && !unreachable && m.at >= r.reallocateAt && (grade >= cutOff || !m.isResting(r, i)):
			e.allocate = append(e.allocate, i)
		}
	}
	return e
}

// rankAsHeir orders the replicas of a shard. It is their severity, with two exceptions. A node that is
// unresponsive or cannot reach the leader comes last. A node whose service fails goes before one that is cut off, if
// there is a working host to which it can copy the shard.
func (s *State) rankAsHeir(t *typeState, n uint32) severity {
	grade := s.severityAt(t, n)
	works := func(other uint32) bool { return s.severityAt(t, other) <= slow && s.fit(t, s.slots[other].member) }
	switch {
	case s.conditionsAt(n).Unresponsive(),
		slices.ContainsFunc(s.conditionsAt(n), func(c protocol.Condition) bool { return c.FromLeader }):
		return ^healthy
	case grade&^slow == failing && slices.ContainsFunc(s.members(), works):
		return relays | grade&slow
	}
	return grade
}

// heirOf returns the healthiest slot that has an in-sync replica, and among equals that with the fewest shards, or 0.
func (s *State) heirOf(t *typeState, i uint32, slots map[sharding.Incarnation]uint32, coming map[uint32]int) uint32 {
	var heir uint32
	if c := t.copies[i]; c != nil {
		for _, store := range c.Set {
			n := slots[store]
			order := cmp.Or(cmp.Compare(s.rankAsHeir(t, n), s.rankAsHeir(t, heir)),
				cmp.Compare(s.slots[n].shards+coming[n], s.slots[heir].shards+coming[heir]))
			if n != 0 && (heir == 0 || order < 0) {
				heir = n
			}
		}
	}
	return heir
}

// reachableFrom returns the candidates that are not cut off from a member, as indices of members, or all if all are.
func (m *Machine) reachableFrom(from sharding.Member, candidates []int, members []sharding.Member) []int {
	return unlessAll(candidates, func(n int) bool { return m.health.Cut(from, members[n]) })
}

// holdsEviction reports whether an owner must wait before it evicts its last healthy standby for silence. If the
// owner's own links are at fault, that standby is about to take the shard over.
func (m *Machine) holdsEviction(t *typeState, ch *protocol.SetChange) bool {
	s, n := m.state, t.owner[ch.Shard]
	deposed := t.state[ch.Shard] == protocol.Fenced && !s.conditionsAt(n).Connected() ||
		s.conditionsAt(n).Unresponsive()
	doubted := ch.Absent && s.hasHealth() && m.health.Doubted(s.slots[n].member)
	if !deposed && !doubted || m.cfg.Off.Health.Hold {
		return false
	}
	mayInherit := func(store sharding.Incarnation) bool {
		other := s.bringer(store, "")
		return other != 0 && other != n && !s.parts(other) && s.rankAsHeir(t, other) < cutOff &&
			!m.health.Isolated(s.slots[other].member)
	}
	return !slices.ContainsFunc(ch.Set, mayInherit) && slices.ContainsFunc(t.copies[uint32(ch.Shard)].Set, mayInherit)
}
