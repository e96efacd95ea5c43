package scheduler

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A type with colocate_with is a follower. Its shard i follows shard i mod N of the leading type, which has the same
// shard keys. The leading type is placed as if it had no followers, except that its strategy sees their load.
//
//   - A follower's shard without an owner goes to the node of its leading shard, which is allocated first.
//   - A shard that is apart moves there: by promotion if it can, and otherwise by a copy. Then its standbys move to the
//     nodes of the leading shard's standbys. These copies draw on the follower's own copy budget, because the
//     leading type may have moved for free, or not at all.
//   - In a drain, it goes where its leading shard goes, so that it is copied only once.
//
// It follows only to its own candidates, so require, health and hosting come first, and so does its own pin. Where it
// cannot follow, its own strategy allocates it. If a node excludes it for good, or its leading shard is not in use,
// that strategy also rebalances it, and sees the other shards as pinned.
//
// Nothing waits long for a leading shard, and failover does not look at it. So the two may be apart for a while.

const (
	// leadingTimeout is how long an allocation waits for a leading type that allocates nothing.
	leadingTimeout = 2 * time.Second

	// maxHeld bounds the following shards that a strategy is shown as pinned, since each pin costs fuel.
	maxHeld = 8192

	besideLeading = "its leading shard is there"
)

type colocation struct {
	leading   *Scheduler   // as of the last Drive; nil if the type follows none
	followers []*Scheduler // of this type

	all      bool         // every shard has to be checked
	changed  ShardQueue   // these have to
	retries  delayedQueue // these were apart at their last check
	progress bool         // a shard has changed since, so a limit may admit more

	joining map[uint32]struct{}         // shards whose standby is being copied for this cause
	waiting map[uint32]sharding.Instant // shards that wait for the allocation of their leading shard, and since when
}

// leadingShard returns the shard of this type that a follower's shard follows. An alias stands for its parent.
func (s *Scheduler) leadingShard(follower uint32) uint32 {
	i := follower % s.view.NumShards()
	if parent, splitting := s.view.Parent(i); splitting {
		return parent
	}
	return i
}

// leadOf returns the state of a shard's leading shard. It is zero if the type follows none.
func (s *Scheduler) leadOf(i uint32) metadata.Shard {
	if l := s.view.Leading(); l != nil {
		return l.view.Shard(l.leadingShard(i))
	}
	return metadata.Shard{}
}

// mayFollowTo reports whether a shard may follow to the node in a slot.
func (s *Scheduler) mayFollowTo(i, slot uint32) bool {
	return slot != 0 && s.view.Pin(i) == "" && s.IsCandidate(s.view.Node(slot).Member)
}

// isLed reports whether a shard belongs on the node of its leading shard. Weaker causes then leave it alone.
func (s *Scheduler) isLed(i uint32) bool { return s.mayFollowTo(i, s.leadOf(i).Owner) }

// excludes reports whether a node cannot have shards of this type, however healthy it is.
func excludes(n *metadata.Node) bool { return n.Registered && (!n.Hosts || n.Forbidden) }

// follows reports whether a shard follows its leading shard, or will once that has a healthy owner.
func (s *Scheduler) follows(i uint32) bool {
	l := s.colocation.leading
	return l != nil && !l.isUnused(l.leadingShard(i)) &&
		(!excludes(s.view.Node(s.leadOf(i).Owner)) || s.destination(i) != nil)
}

// isUnused reports whether a shard has neither an owner nor state, and is not about to be allocated.
func (s *Scheduler) isUnused(i uint32) bool {
	if shard := s.view.Shard(i); shard.Owner != 0 || shard.HasState {
		return false
	}
	allocation, pending := s.allocation.pending[i]
	return !pending || allocation.notBefore != 0 || len(s.hosts.candidates) == 0
}

// mayRebalance reports whether the strategy has shards to balance. That of a follower has those that cannot follow.
func (s *Scheduler) mayRebalance() bool {
	v, l := s.view, s.colocation.leading
	if l == nil {
		return true
	}
	if !slices.ContainsFunc(v.Slots(), func(slot uint32) bool { return excludes(v.Node(slot)) }) &&
		!slices.Contains(l.view.Owners(), 0) {
		return false
	}
	v.Charge(int(v.NumShards()), CostOfRecord)
	owned, held := 0, 0
	for i, owner := range v.Owners() {
		if owner == 0 {
			continue
		}
		owned++
		if s.follows(uint32(i)) {
			held++
		}
		if held > maxHeld {
			return false
		}
	}
	return held < owned
}

// holdFollowing shows the shards that follow as pinned to their owners.
func (s *Scheduler) holdFollowing(in *pluginapi.Snapshot) {
	if s.colocation.leading == nil {
		return
	}
	s.view.Charge(len(in.Owners), CostOfRecord)
	var pins []pluginapi.Pin
	rest := in.Pinned
	for k, owner := range in.Owners {
		if i := uint32(k); len(rest) > 0 && rest[0].Shard == i {
			pins, rest = append(pins, rest[0]), rest[1:]
		} else if owner != pluginapi.NoOwner && s.follows(i) {
			pins = append(pins, pluginapi.Pin{Shard: i, Node: int(owner)})
		}
	}
	in.Pinned = pins
}

// destination returns the node that has a shard's leading shard or is getting it, or nil if it may not follow there.
func (s *Scheduler) destination(i uint32) *metadata.Node {
	lead := s.leadOf(i)
	for _, slot := range [...]uint32{lead.Target, lead.Owner} {
		if s.mayFollowTo(i, slot) {
			return s.view.Node(slot)
		}
	}
	return nil
}

// hasLeadingReplica reports whether a store has the leading shard of the placer's shard, or is to get it.
func (p *placer) hasLeadingReplica(store sharding.Incarnation) bool {
	return p.lead.Owner != 0 && p.view.Node(p.lead.Owner).Store == store ||
		p.lead.Copies != nil && p.lead.Copies.IsStandby(store)
}

// tellFollowers follows a change of a shard of this type.
func (s *Scheduler) tellFollowers(i uint32) {
	for _, f := range s.colocation.followers {
		f.scan.dirty, f.preference.settled = true, false
		step := s.view.NumShards()
		if child := i + step/2; child > i && child < step && s.leadingShard(child) == i {
			step /= 2
		}
		for k := i; k < f.view.NumShards(); k += step {
			f.colocation.changed.Add(k)
			if _, waits := f.colocation.waiting[k]; waits {
				f.allocation.postpone([]uint32{k}, 0)
				f.allocation.due = 0
			}
		}
	}
}

// trackLeading notices that the type has begun or ceased to follow another.
func (s *Scheduler) trackLeading() {
	c, leading := &s.colocation, s.view.Leading()
	if leading == c.leading {
		return
	}
	s.StopFollowing()
	if c.leading = leading; leading != nil {
		leading.colocation.followers = append(leading.colocation.followers, s)
	}
	s.rebalance.due, s.rebalance.open, s.standbys.due = protocol.CauseMembership, nil, false
	s.rebalance.discard()
	s.MembersChanged()
}

// StopFollowing removes the type from the followers of its leading type, as when it is dropped.
func (s *Scheduler) StopFollowing() {
	if l := s.colocation.leading; l != nil {
		l.colocation.followers = slices.DeleteFunc(l.colocation.followers, func(f *Scheduler) bool { return f == s })
		s.colocation.leading = nil
	}
}

// allocateLeading asks for an owner for a shard's leading shard, if that has neither one nor state.
func (s *Scheduler) allocateLeading(i uint32, cause protocol.Cause) {
	if l, lead := s.view.Leading(), s.leadOf(i); l != nil && lead.Owner == 0 && !lead.HasState {
		l.Allocate(l.leadingShard(i), cause)
	}
}

// allocateBeside gives shards to the nodes of their leading shards, or lets them wait for those. It returns the shards
// that the type's own strategy has to allocate now.
func (s *Scheduler) allocateBeside(shards []uint32) (others []uint32) {
	l := s.view.Leading()
	if l == nil {
		return shards
	}
	call := &Call{}
	var owners []sharding.Member
	for _, i := range shards {
		if n := s.destination(i); n != nil {
			call.Shards, owners = append(call.Shards, i), append(owners, n.Member)
		} else if !s.awaitLeading(l, i) {
			others = append(others, i)
		}
	}
	if owners == nil {
		return others
	}
	call.Seq, _ = s.view.Strategy()
	reply := &Reply{}
	reply.Homes.Reason = besideLeading
	s.assign(call, reply, owners)
	return nil // the others are still due after that entry
}

// awaitLeading postpones an allocation while that of the leading shard is in progress, and reports whether it has.
func (s *Scheduler) awaitLeading(l *Scheduler, i uint32) bool {
	c, now := &s.colocation, s.view.Now()
	lead, pending := l.allocation.pending[l.leadingShard(i)]
	if !pending || len(l.hosts.candidates) == 0 {
		return false
	}
	if _, waits := c.waiting[i]; !waits {
		c.waiting[i] = now
	}
	until := c.waiting[i].Add(leadingTimeout)
	if lead.notBefore == 0 { // it has not been tried, so the allocation of others brings its turn closer
		until = max(until, l.allocation.assignedAt.Add(leadingTimeout))
	}
	if now < until {
		s.allocation.postpone([]uint32{i}, until)
		s.record(&Intent{Shard: i, Cause: Allocation}, refusal{reason: "its leading shard has no owner yet"})
	}
	return now < until
}

// drainBeside sends a shard of a draining node after its leading shard, or lets it wait until that has a target. It
// reports false if the type's own strategy has to choose the target.
func (s *Scheduler) drainBeside(b *batch, i uint32) bool {
	l := s.view.Leading()
	if l == nil {
		return false
	}
	if n := s.destination(i); n != nil {
		in := s.intent(Drain, i, n.Member, besideLeading)
		if b.incoming == nil && s.needsCopy(&in) {
			s.measureFollower()
			b.incoming = s.incoming()
		}
		if s.unreliability(&in, n) != "" || s.repeatsFailure(&in) || !s.hasSpace(b.incoming, &in) {
			return false
		}
		s.admitOrRetry(b, in)
		return true
	}
	j := l.leadingShard(i)
	lead, r := l.view.Shard(j), l.refusals[j]
	stuck := len(l.hosts.candidates) == 0 || r.cause == Drain && r.epoch == lead.Epoch && r.reason != tooMany
	if stuck || s.view.Pin(i) != "" || lead.Owner != s.view.Owners()[i] || lead.Target != 0 ||
		!l.mustLeave(l.ownerOf(j), j) {
		return false
	}
	s.scan.retryAt = s.nextInterval()
	s.record(&Intent{Shard: i, Cause: Drain}, refusal{reason: "its leading shard has no target yet"})
	return true
}

// followLeading is the source for the owners and standbys that are apart from those of their leading shards.
func (s *Scheduler) followLeading() {
	v, c := s.view, &s.colocation
	if c.leading == nil || s.deciding || s.isPaused(Colocation) || v.Overdue() {
		return
	}
	if c.all {
		c.all = false
		c.changed.fill(v.NumShards())
	}
	if c.progress && v.Now().Sub(c.retries.since) >= 50*costOfStandbys*time.Duration(c.retries.Len()) {
		c.progress = false
		c.changed.absorb(&c.retries.ShardQueue)
	}
	if c.retries.release(&c.changed, v.Now()); c.changed.Len() == 0 {
		return
	}
	owners, standbys := s.newBatch(Colocation), s.standbyBatch()
	for c.changed.Len() > 0 && v.HasTime() {
		v.Charge(1, costOfStandbys)
		in, wanted := s.colocationIntent(c.changed.Pop())
		if !wanted {
			continue
		}
		if owners.trial == nil && (s.isCharged(&in) || s.needsCopy(&in)) {
			s.measureFollower()
			owners.trial, owners.incoming = new(s.budget.CopyBudget), s.incoming()
			standbys.trial, standbys.incoming = owners.trial, owners.incoming
		}
		if c.retries.add(in.Shard, v.Now()); in.Role == Owner {
			s.admit(&owners, in)
		} else {
			s.moveStandby(&standbys, in)
		}
	}
	for _, in := range standbys.admitted {
		c.joining[in.Shard] = struct{}{}
		s.budget.Take(time.Duration(v.Now()), in.Shard)
	}
	s.noteStandbyMoves(len(standbys.admitted), "they follow those of "+string(c.leading.view.Name()))
	s.start(s.decision(Colocation, besideLeading), owners.admitted)
	s.warnDeferred()
}

// measureFollower updates the sizes in the budget. A follower has no regular rebalance that would measure its shards.
func (s *Scheduler) measureFollower() {
	v, b := s.view, &s.budget
	if seq, _ := v.Strategy(); v.Now() >= b.measureAt || b.strategy != seq {
		s.measureBudget(s.newCall(pluginapi.OpRebalance, Colocation))
		b.measureAt = v.Now().Add(max(s.group.RebalanceInterval, 50*ScanInterval(int(v.NumShards()))))
		b.deferred = nil
	}
}

// standbyBatch returns a batch in which the standbys that are still being copied count against their owners.
func (s *Scheduler) standbyBatch() batch {
	b := s.newBatch(Colocation)
	b.byOwner = map[uint32]int{}
	for i := range s.colocation.joining { // unordered: only counts
		if _, planned := s.standbys.moves[i]; planned || !s.view.Shard(i).Copies.Joiner().IsZero() {
			b.byOwner[s.view.Owners()[i]]++
		} else {
			delete(s.colocation.joining, i)
		}
	}
	return b
}

// colocationIntent returns the next move that brings a shard's replicas to those of its leading shard, if there is one.
func (s *Scheduler) colocationIntent(i uint32) (in Intent, wanted bool) {
	v, shard, lead := s.view, s.view.Shard(i), s.leadOf(i)
	_, splitting := v.Parent(i)
	switch {
	case splitting || shard.Owner == 0 || lead.State != protocol.Homed || shard.Owner == lead.Target:
		return in, false
	case shard.Owner != lead.Owner:
		in = s.intent(Colocation, i, v.Node(lead.Owner).Member, "")
		copiedTwice := lead.Target != 0 && s.needsCopy(&in)
		return in, s.mayFollowTo(i, lead.Owner) && !copiedTwice
	case shard.Copies == nil || lead.Copies == nil || lead.Target != 0:
		return in, false
	}
	best := -1
	for _, store := range lead.Copies.Standbys() {
		target := v.NodeWith(store)
		if !lead.Copies.Has(store) || shard.Copies.IsStandby(store) || !s.IsCandidate(target.Member) {
			continue
		}
		for _, own := range shard.Copies.Standbys() {
			zones := 0 // how well the move keeps the replicas in different zones
			if target.Zone != v.Node(shard.Owner).Zone {
				zones += 2
			}
			if target.Zone == v.NodeWith(own).Zone {
				zones++
			}
			if !lead.Copies.IsStandby(own) && zones > best && !s.lowersCount(i, own, store) {
				in = Intent{Shard: i, Role: Standby, Target: target.Member, Cause: Colocation, replace: own}
				best = zones
			}
		}
	}
	return in, best >= 0
}

// LeadingShard returns the shard of the leading type that a shard follows. It reports false if the type follows none.
func (s *Scheduler) LeadingShard(i uint32) (uint32, bool) {
	if l := s.view.Leading(); l != nil {
		return l.leadingShard(i), true
	}
	return 0, false
}

// WouldReturn reports whether a move of a shard to a node would be undone, because the shard follows another.
func (s *Scheduler) WouldReturn(i uint32, target sharding.Member) bool {
	lead, slot := s.leadOf(i), s.view.NodeOf(target).Slot
	return s.isLed(i) && slot != lead.Owner && slot != lead.Target
}

// Apart says why a shard is on another node than its leading shard. It is empty if it is not, or has no owner.
func (s *Scheduler) Apart(i uint32) string {
	shard, lead := s.view.Shard(i), s.leadOf(i)
	if s.view.Leading() == nil || shard.Owner == 0 || shard.Owner == lead.Owner {
		return ""
	}
	if lead.Owner == 0 {
		return "its leading shard has no owner"
	}
	n := s.view.Node(lead.Owner)
	in := s.intent(Colocation, i, n.Member, "")
	why := s.check(policies[Colocation].guards, &in).reason
	switch {
	case shard.Target != 0 || lead.Target != 0:
		why = "one of them is moving"
	case s.view.Pin(i) != "":
		why = "this shard is pinned"
	case !n.Hosts:
		why = "that node does not host this type"
	case n.Forbidden:
		why = "that node does not match the require of this type"
	case n.Drains:
		why = "that node is draining"
	case why == "" && (s.refusals[i].reason == overBudget || s.refusals[i].reason == noSpace):
		why = s.refusals[i].reason
	case why == "":
		why = "this shard is about to follow"
	}
	return fmt.Sprintf("its leading shard is on node %s: %s", n.Member.Node, why)
}
