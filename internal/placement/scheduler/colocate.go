package scheduler

import (
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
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
// It follows only to its own candidates, so its constraints, health and hosting come first, and so does its own pin.
// Where it cannot follow, its own strategy allocates it. If that node may not take it, or its leading shard is not in
// use, that strategy also rebalances it, and sees the other shards as pinned.
//
// Nothing waits long for a leading shard, and failover does not look at it. So the two may be apart for a while.

// colocator is the source for the owners and standbys that are apart from those of their leading shards.
type colocator struct {
	env
	failures  *failures
	budget    *budget
	standbys  standbyMover
	wholeCall func() *Call // its input has the sizes of the shards

	all      bool         // every shard has to be checked
	changed  ShardQueue   // these have to
	retries  delayedQueue // these were apart at their last check
	progress bool         // a shard has changed since, so a limit may admit more

	joining map[uint32]struct{} // shards whose standby is being copied for this cause
}

// run checks the shards that have changed, while there is time.
func (c *colocator) run() {
	v := c.view
	if c.colocation.leading == nil || c.moves.deciding || v.isPaused(Colocation) || v.Overdue() {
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
	c.retries.release(&c.changed, v.Now())
	if c.changed.Len() == 0 {
		return
	}
	owners, standbys := c.newBatch(Colocation), c.standbyBatch()
	for c.changed.Len() > 0 && v.HasTime() {
		v.Charge(1, costOfStandbys)
		in, wanted := c.nextIntent(c.changed.Pop())
		if !wanted {
			continue
		}
		if owners.trial == nil && (v.isCharged(&in) || v.needsCopy(&in)) {
			c.measure()
			owners.trial, owners.incoming = new(c.budget.CopyBudget), c.incoming()
			standbys.trial, standbys.incoming = owners.trial, owners.incoming
		}
		c.retries.add(in.Shard, v.Now())
		if in.Role == Owner {
			c.admit(&owners, in)
		} else {
			c.standbys.admitMove(&standbys, in)
		}
	}
	for _, in := range standbys.admitted {
		c.joining[in.Shard] = struct{}{}
		c.budget.Take(time.Duration(v.Now()), in.Shard)
	}
	v.noteStandbyMoves(len(standbys.admitted), "they follow those of "+string(c.colocation.leading.view.Name()))
	c.start(v.decision(Colocation, besideLeading), owners.admitted)
	c.budget.warnDeferred()
}

// measure updates the sizes in the budget. A follower has no regular rebalance that would measure its shards.
func (c *colocator) measure() {
	v := c.view
	if seq, _ := v.Strategy(); v.Now() >= c.budget.measureAt || c.budget.strategy != seq {
		c.budget.measure(c.wholeCall())
		c.budget.measureAt = v.Now().Add(max(v.config.RebalanceInterval, 50*ScanInterval(int(v.NumShards()))))
		c.budget.deferred = nil
	}
}

// standbyBatch returns a batch in which the standbys that are still being copied count against their owners.
func (c *colocator) standbyBatch() batch {
	b := c.newBatch(Colocation)
	b.byOwner = map[uint32]int{}
	for i := range c.joining { // unordered: only counts
		if _, planned := c.standbys.admittedMove(i); planned || !c.view.Shard(i).Copies.Joiner().IsZero() {
			b.byOwner[c.view.Owners()[i]]++
		} else {
			delete(c.joining, i)
		}
	}
	return b
}

// nextIntent returns the next move that brings a shard's replicas to those of its leading shard, if there is one.
func (c *colocator) nextIntent(i uint32) (in Intent, wanted bool) {
	v, shard, lead := c.view, c.view.Shard(i), c.view.leadOf(i)
	_, splitting := v.Parent(i)
	switch {
	case splitting || shard.Owner == 0 || lead.State != protocol.Homed || shard.Owner == lead.Target:
		return in, false
	case shard.Owner != lead.Owner:
		in = v.intent(Colocation, i, v.Node(lead.Owner).Member, "")
		copiedTwice := lead.Target != 0 && v.needsCopy(&in)
		verdict, follows := c.colocation.verdictBeside(i, lead.Owner)
		return in, follows && !verdict.Forbids() && !copiedTwice // it is checked again until there is room
	case shard.Copies == nil || lead.Copies == nil || lead.Target != 0:
		return in, false
	}
	best := -1
	for _, store := range lead.Copies.Standbys() {
		target := v.NodeWith(store)
		if !lead.Copies.Has(store) || shard.Copies.IsStandby(store) || !c.hosts.isCandidate(target.Member) {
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
			if !lead.Copies.IsStandby(own) && zones > best && !v.lowersCount(i, own, store) {
				in = Intent{Shard: i, Role: Standby, Target: target.Member, Cause: Colocation, replace: own}
				best = zones
			}
		}
	}
	return in, best >= 0
}

// canFollow reports whether a drain to the node of a leading shard is likely to succeed. If that needs a copy, it has
// the batch check disks from now on.
func (c *colocator) canFollow(b *batch, in Intent, target *metadata.Node) bool {
	if b.incoming == nil && c.view.needsCopy(&in) {
		c.measure()
		b.incoming = c.incoming()
	}
	return c.failures.unreliability(&in, target) == "" && !c.failures.repeatsFailure(&in) &&
		c.budget.hasSpace(b.incoming, &in)
}
