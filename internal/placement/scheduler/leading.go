package scheduler

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// leadingTimeout is how long an allocation waits for a leading type that allocates nothing.
	leadingTimeout = 2 * time.Second

	// maxHeld bounds the following shards that a strategy is shown as pinned, since each pin costs fuel.
	maxHeld = 8192

	besideLeading = "its leading shard is there"
)

// colocation relates the shards of a follower to its leading shards (see colocate.go). It reads the scheduler of the
// leading type, and changes nothing there except to ask for an allocation.
type colocation struct {
	view     *View
	hosts    *hosts
	refusals *refusalLog

	leading *Scheduler                  // as of the last Drive; nil if the type follows none
	waiting map[uint32]sharding.Instant // shards that wait for the allocation of their leading shard, and since when
}

// leadingShard returns the shard of this type that a follower's shard follows. An alias stands for its parent.
func (v *View) leadingShard(follower uint32) uint32 {
	i := follower % v.NumShards()
	if parent, splitting := v.Parent(i); splitting {
		return parent
	}
	return i
}

// leadOf returns the state of a shard's leading shard. It is zero if the type follows none.
func (v *View) leadOf(i uint32) metadata.Shard {
	if l := v.Leading(); l != nil {
		return l.view.Shard(l.view.leadingShard(i))
	}
	return metadata.Shard{}
}

// verdictBeside returns the verdict on the node in a slot, and whether a shard would follow there if that permits it.
func (c *colocation) verdictBeside(i, slot uint32) (verdict constraint.Verdict, wanted bool) {
	v := c.view
	if slot == 0 || v.Pin(i) != "" || !c.hosts.isCandidate(v.Node(slot).Member) {
		return constraint.Verdict{}, false
	}
	return v.constraints.Check(i, slot), true
}

// mayFollowTo reports whether a shard may follow to the node in a slot.
func (c *colocation) mayFollowTo(i, slot uint32) bool {
	verdict, wanted := c.verdictBeside(i, slot)
	return wanted && !verdict.Excludes()
}

// isLed reports whether a shard belongs on the node of its leading shard. Weaker causes then leave it alone.
func (c *colocation) isLed(i uint32) bool { return c.mayFollowTo(i, c.view.leadOf(i).Owner) }

// excludes reports whether a node cannot have shards of this type, however healthy it is.
func excludes(n *metadata.Node) bool { return n.Registered && (!n.Hosts || n.Forbidden) }

// follows reports whether a shard follows its leading shard, or will once that has a healthy owner.
func (c *colocation) follows(i uint32) bool {
	l := c.leading
	if l == nil || l.allocator.isUnused(l.view.leadingShard(i)) {
		return false
	}
	if c.view.constraints.IsOverLimit(c.view.Owner(i)) { // only its strategy can end that
		return false
	}
	n := c.view.Node(c.view.leadOf(i).Owner)
	isAllowed := !excludes(n) && !c.view.constraints.Check(i, n.Slot).Excludes()
	return isAllowed || c.destination(i) != nil
}

// mayRebalance reports whether the strategy has shards to balance. That of a follower has those that cannot follow.
func (c *colocation) mayRebalance() bool {
	v, l := c.view, c.leading
	if l == nil {
		return true
	}
	if !slices.ContainsFunc(v.Slots(), func(slot uint32) bool { return excludes(v.Node(slot)) }) &&
		!slices.Contains(l.view.Owners(), 0) && !v.constraints.Policy.Binds() {
		return false
	}
	v.Charge(int(v.NumShards()), CostOfRecord)
	owned, held := 0, 0
	for i, owner := range v.Owners() {
		if owner == 0 {
			continue
		}
		owned++
		if c.follows(uint32(i)) {
			held++
		}
		if held > maxHeld {
			return false
		}
	}
	return held < owned
}

// holdFollowing shows the shards that follow as pinned to their owners.
func (c *colocation) holdFollowing(in *pluginapi.Snapshot) {
	if c.leading == nil {
		return
	}
	c.view.Charge(len(in.Owners), CostOfRecord)
	var pins []pluginapi.Pin
	rest := in.Pinned
	for k, owner := range in.Owners {
		if i := uint32(k); len(rest) > 0 && rest[0].Shard == i {
			pins, rest = append(pins, rest[0]), rest[1:]
		} else if owner != pluginapi.NoOwner && c.follows(i) {
			pins = append(pins, pluginapi.Pin{Shard: i, Node: int(owner)})
		}
	}
	in.Pinned = pins
}

// destination returns the node that has a shard's leading shard or is getting it, or nil if it may not follow there.
func (c *colocation) destination(i uint32) *metadata.Node {
	lead := c.view.leadOf(i)
	for _, slot := range [...]uint32{lead.Target, lead.Owner} {
		if c.mayFollowTo(i, slot) {
			return c.view.Node(slot)
		}
	}
	return nil
}

// allocateLeading asks for an owner for a shard's leading shard, if that has neither one nor state.
func (c *colocation) allocateLeading(i uint32, cause protocol.Cause) {
	if l, lead := c.view.Leading(), c.view.leadOf(i); l != nil && lead.Owner == 0 && !lead.HasState {
		l.Allocate(l.view.leadingShard(i), cause)
	}
}

// preallocate gives shards to the nodes of their leading shards, or lets them wait for those.
func (c *colocation) preallocate(a assigner, shards []uint32) (others []uint32) {
	l := c.view.Leading()
	if l == nil {
		return shards
	}
	var assigned []uint32
	var owners []sharding.Member
	reserved := c.view.constraints.Reserve()
	for _, i := range shards {
		if n := c.destination(i); n != nil {
			reserved.Add(i, n.Member)
			assigned, owners = append(assigned, i), append(owners, n.Member)
			continue
		}
		postponed := c.awaitLeading(a, l, i)
		if !postponed {
			others = append(others, i)
		}
	}
	reserved.Release()
	if owners == nil {
		return others
	}
	a.assignTo(assigned, owners, besideLeading)
	return nil
}

// awaitLeading postpones an allocation while that of the leading shard is in progress, and reports whether it has.
func (c *colocation) awaitLeading(a assigner, l *Scheduler, i uint32) bool {
	now := c.view.Now()
	lead, pending := l.allocator.pending[l.view.leadingShard(i)]
	if !pending || len(l.hosts.candidates) == 0 {
		return false
	}
	if _, waits := c.waiting[i]; !waits {
		c.waiting[i] = now
	}
	until := c.waiting[i].Add(leadingTimeout)
	if lead.notBefore == 0 { // it has not been tried, so the allocation of others brings its turn closer
		until = max(until, l.allocator.assignedAt.Add(leadingTimeout))
	}
	if now < until {
		a.postpone([]uint32{i}, until)
		c.refusals.record(&Intent{Shard: i, Cause: Allocation}, refusal{reason: "its leading shard has no owner yet"})
	}
	return now < until
}

// awaitsTarget reports whether a shard's leading shard has to leave the same node, and is about to get a target.
func (c *colocation) awaitsTarget(i uint32) bool {
	l := c.view.Leading()
	if l == nil {
		return false
	}
	j := l.view.leadingShard(i)
	lead, r := l.view.Shard(j), l.refusals.last[j]
	stuck := len(l.hosts.candidates) == 0 || r.cause == Drain && r.epoch == lead.Epoch && r.reason != tooMany
	return !stuck && c.view.Pin(i) == "" && lead.Owner == c.view.Owners()[i] && lead.Target == 0 &&
		l.view.mustLeave(l.view.ownerOf(j), j)
}
