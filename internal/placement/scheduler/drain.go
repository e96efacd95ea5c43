package scheduler

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Pinned shards go to their nodes, and the shards of draining nodes leave, whatever the strategy thinks. It only
// chooses the targets of a drain. A node that is shutting down has no time for a copy, so each of its shards goes to an
// in-sync replica, or waits for the node.

const (
	// workerRetry is the delay before a scan that a limit of a worker type has cut short.
	workerRetry = 100 * time.Millisecond

	reasonNoSuccessor = "no other worker can take it"
	reasonResize      = "the number of shards is changing"
)

// drainer is the source for pins, shutdowns and drains. They share one scan of the owners, in which pins come first.
type drainer struct {
	env
	failures *failures
	starts   *startLimiter
	refusals *refusalLog
	// canFollow reports whether a drain to the node of a leading shard is likely to succeed.
	canFollow func(b *batch, in Intent, target *metadata.Node) bool

	dirty   bool             // an owner, a pin or a member has changed since the last scan
	retryAt sharding.Instant // of a shard that had to wait; 0: none
	cursor  int              // the shard at which the search for drains begins
}

// run scans the owners if something has changed, and starts one kind of move.
func (d *drainer) run() {
	if d.retryAt != 0 && d.view.Now() >= d.retryAt {
		d.dirty, d.retryAt = true, 0
	}
	if d.moves.deciding || !d.dirty || !d.moves.mayAllocate() {
		return
	}
	d.dirty = false // the end of a move sets it again
	stopped := d.stopWithoutSuccessor()
	if stopped {
		d.dirty = true
		return
	}
	pins, drains := d.newBatch(Pin), d.newBatch(Shutdown)
	d.findPins(&pins)
	if len(pins.admitted) > 0 {
		d.dirty = true
		d.start(d.view.decision(Pin, reasonPinned), pins.admitted)
		return
	}
	ending, staying := d.drainingSlots()
	d.findDrains(&drains, ending)
	drains.capacity = min(drains.capacity, len(drains.open)+d.starts.batchLimit(Drain))
	d.findDrains(&drains, staying)
	if d.view.Fleet != nil && (pins.full() || drains.full()) { // no event tells that the limits allow more
		d.retryAt = d.view.Now().Add(workerRetry)
	}
	slices.Sort(drains.open)
	switch {
	case len(drains.admitted) > 0:
		d.dirty = true
		d.start(d.view.decision(Shutdown, ""), drains.admitted)
	case len(drains.open) == 0:
	case !d.hosts.anyCapacity():
		d.retryAt = d.view.nextInterval()
	default:
		d.askForOwners(Drain, d.withCommonTarget(drains.open))
	}
}

// withCommonTarget leaves out shards until some candidate suits all the others, because a call has one list of
// candidates. A later scan finds the rest.
func (d *drainer) withCommonTarget(shards []uint32) []uint32 {
	target, all := d.failures.nextTarget(shards[0]), len(shards)
	shards = slices.DeleteFunc(shards, func(i uint32) bool { return d.failures.backsOffFrom(i, target) })
	if len(shards) < all {
		d.retryAt = d.view.nextInterval()
	}
	return shards
}

// admitOrRetry is admit for an intent that only another scan would find again.
func (d *drainer) admitOrRetry(b *batch, in Intent) {
	r := d.admit(b, in)
	if r.retryAt != 0 {
		d.retryAt = r.retryAt
	}
}

// findPins fills a batch with the shards that are not on the nodes to which they are pinned.
func (d *drainer) findPins(b *batch) {
	if b.full() {
		return
	}
	for _, i := range d.view.Pinned() {
		if b.full() {
			return
		}
		pin := d.view.Pin(i)
		if target := d.view.NodeNamed(pin); target.Registered && d.view.ownerOf(i).Member.Node != pin {
			d.admitOrRetry(b, d.view.intent(Pin, i, target.Member, reasonPinned))
		}
	}
}

// drainingSlots returns the slots from which a drain may take more shards now: those of the nodes that are shutting
// down, and the others. An empty set is nil.
func (d *drainer) drainingSlots() (ending, staying metadata.ShardSet) {
	for _, slot := range d.view.Slots() {
		switch n := d.view.Node(slot); {
		case !n.Drains && !n.Forbidden || d.view.Cluster().ShardCount(slot) == 0 || d.moves.mayLeave(slot) == 0:
		case n.Ends:
			ending.Add(slot)
		default:
			staying.Add(slot)
		}
	}
	return ending, staying
}

// findDrains fills a batch. The next search goes on where a full batch has ended, so that shards which cannot leave do
// not hide the others.
func (d *drainer) findDrains(b *batch, draining metadata.ShardSet) {
	v, owners := d.view, d.view.Owners()
	for k := 0; k < len(owners) && draining != nil && !b.full(); k++ {
		i := uint32((d.cursor + k) % len(owners))
		slot := owners[i]
		if !draining.Has(slot) {
			continue
		}
		switch shard := v.Shard(i); {
		case !v.mustLeave(v.Node(slot), i):
		case shard.HasState && v.Node(slot).Departing:
			d.admitOrRetry(b, d.shutdownIntent(i, shard.Copies))
		case v.keepsShards(v.Node(slot)):
			d.admitOrRetry(b, v.intent(Shutdown, i, sharding.Member{}, metadata.ReasonKept))
		default:
			d.drain(b, i)
		}
		if b.full() {
			d.cursor = int(i) + 1
		}
	}
}

// drain sends a shard after its leading shard, or lets it wait until that has a target. Otherwise the type's own
// strategy is to choose the target.
func (d *drainer) drain(b *batch, i uint32) {
	in := d.view.openIntent(Drain, i)
	if n := d.colocation.destination(i); n != nil {
		beside := d.view.intent(Drain, i, n.Member, besideLeading)
		possible := d.canFollow(b, beside, n)
		if possible {
			in = beside
		}
	} else if d.colocation.awaitsTarget(i) {
		d.retryAt = d.view.nextInterval()
		d.refusals.record(&Intent{Shard: i, Cause: Drain}, refusal{reason: "its leading shard has no target yet"})
		return
	}
	d.admitOrRetry(b, in)
}

// shutdownIntent gives a shard to the most preferred of its healthiest in-sync replicas, or to nobody.
func (d *drainer) shutdownIntent(i uint32, c *protocol.Copies) Intent {
	if n := d.colocation.destination(i); n != nil && c.Has(n.Store) {
		return d.view.intent(Shutdown, i, n.Member, besideLeading)
	}
	for _, nodes := range [...][]sharding.Member{d.hosts.candidates, d.hosts.replicas, d.view.FullNodes()} {
		var best *metadata.Node
		for _, who := range nodes {
			if n := d.view.NodeOf(who); c.Has(n.Store) && n.Eligible() && (best == nil || n.Rank < best.Rank) {
				best = n
			}
		}
		if best != nil {
			return d.view.intent(Shutdown, i, best.Member, reasonHasReplica)
		}
	}
	return d.view.intent(Shutdown, i, sharding.Member{}, reasonAwaitsOwner)
}

// stopWithoutSuccessor hands to nobody the shards that have to stop, and are to have no new owner for now. It reports
// whether there were any.
func (d *drainer) stopWithoutSuccessor() bool {
	v := d.view
	if v.Fleet == nil {
		return false
	}
	var reason string
	switch {
	case v.Resizing() != 0:
		reason = reasonResize
	case v.LongestKeepFor() > 0:
		reason = metadata.ReasonKeptForWorker
	case !d.hosts.anyCapacity():
		reason = reasonNoSuccessor
	default:
		return false
	}
	b := batch{counted: true, capacity: MovesPerEntry}
	for _, slot := range v.Slots() {
		if b.full() || !v.Node(slot).Ends && v.Resizing() == 0 {
			continue
		}
		for _, i := range v.ShardsOf(slot) {
			if !b.full() && v.Owner(i) == slot && v.State(i) == protocol.Homed {
				d.admit(&b, v.intent(Shutdown, i, sharding.Member{}, reason))
			}
		}
	}
	d.start(v.decision(Shutdown, ""), b.admitted)
	return len(b.admitted) > 0
}
