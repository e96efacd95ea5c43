package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Pinned shards go to their nodes, and the shards of draining nodes leave, whatever the strategy thinks. It only
// chooses the targets of a drain. A node that is shutting down has no time for a copy, so each of its shards goes to an
// in-sync replica, or waits for the node.

// scan says when the owners have to be checked.
type scan struct {
	dirty   bool             // an owner, a pin or a member has changed
	retryAt sharding.Instant // of a shard that had to wait; 0: none
	cursor  int              // the shard at which the search for drains begins
}

// scanOwners is the source for pins and drains.
func (s *Scheduler) scanOwners() {
	if s.scan.retryAt != 0 && s.view.Now() >= s.scan.retryAt {
		s.scan.dirty, s.scan.retryAt = true, 0
	}
	if s.deciding || !s.scan.dirty || !s.mayAllocate() {
		return
	}
	s.scan.dirty = false // the end of a move sets it again
	if s.stopWithoutSuccessor() {
		s.scan.dirty = true
		return
	}
	pins, drains := s.newBatch(Pin), s.newBatch(Shutdown)
	if s.findPins(&pins); len(pins.admitted) > 0 {
		s.scan.dirty = true
		s.start(s.decision(Pin, reasonPinned), pins.admitted)
		return
	}
	ending, staying := s.drainingSlots()
	s.findDrains(&drains, ending)
	drains.capacity = min(drains.capacity, len(drains.open)+s.workerLimit(Drain))
	s.findDrains(&drains, staying)
	if s.view.Fleet != nil && (pins.full() || drains.full()) { // no event tells that the limits allow more
		s.scan.retryAt = s.view.Now().Add(workerRetry)
	}
	switch slices.Sort(drains.open); {
	case len(drains.admitted) > 0:
		s.scan.dirty = true
		s.start(s.decision(Shutdown, ""), drains.admitted)
	case len(drains.open) == 0:
	case !s.anyCapacity():
		s.scan.retryAt = s.nextInterval()
	default:
		s.askForOwners(Drain, s.withCommonTarget(drains.open))
	}
}

// withCommonTarget leaves out shards until some candidate suits all the others, because a call has one list of
// candidates. A later scan finds the rest.
func (s *Scheduler) withCommonTarget(shards []uint32) []uint32 {
	target, all := s.nextTarget(shards[0]), len(shards)
	shards = slices.DeleteFunc(shards, func(i uint32) bool { return s.backsOffFrom(i, target) })
	if len(shards) < all {
		s.scan.retryAt = s.nextInterval()
	}
	return shards
}

// admitOrRetry is admit for an intent that only another scan would find again.
func (s *Scheduler) admitOrRetry(b *batch, in Intent) {
	if r := s.admit(b, in); r.retryAt != 0 {
		s.scan.retryAt = r.retryAt
	}
}

func (s *Scheduler) findPins(b *batch) {
	if b.full() {
		return
	}
	for _, i := range s.view.Pinned() {
		if b.full() {
			return
		}
		pin := s.view.Pin(i)
		if target := s.view.NodeNamed(pin); target.Registered && s.ownerOf(i).Member.Node != pin {
			s.admitOrRetry(b, s.intent(Pin, i, target.Member, reasonPinned))
		}
	}
}

// mustLeave reports whether a shard has to leave its owner. A forbidden node that has inherited it was only to copy it
// away.
func (s *Scheduler) mustLeave(owner *metadata.Node, i uint32) bool {
	return owner.Drains || owner.Forbidden && (s.view.Inherited(i) || s.group.OffRules.Keep)
}

// drainingSlots returns the slots from which a drain may take more shards now: those of the nodes that are shutting
// down, and the others. An empty set is nil.
func (s *Scheduler) drainingSlots() (ending, staying metadata.ShardSet) {
	for _, slot := range s.view.Slots() {
		switch n := s.view.Node(slot); {
		case !n.Drains && !n.Forbidden || s.view.Cluster().ShardCount(slot) == 0 || s.mayLeave(slot) == 0:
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
func (s *Scheduler) findDrains(b *batch, draining metadata.ShardSet) {
	v, owners := s.view, s.view.Owners()
	for k := 0; k < len(owners) && draining != nil && !b.full(); k++ {
		i := uint32((s.scan.cursor + k) % len(owners))
		slot := owners[i]
		if !draining.Has(slot) {
			continue
		}
		switch shard := v.Shard(i); {
		case !s.mustLeave(v.Node(slot), i):
		case shard.HasState && v.Node(slot).Departing:
			s.admitOrRetry(b, s.shutdownIntent(i, shard.Copies))
		case s.keepsShards(v.Node(slot)):
			s.admitOrRetry(b, s.intent(Shutdown, i, sharding.Member{}, metadata.ReasonKept))
		case !s.drainBeside(b, i):
			s.admitOrRetry(b, s.openIntent(Drain, i))
		}
		if b.full() {
			s.scan.cursor = int(i) + 1
		}
	}
}

// shutdownIntent gives a shard to the most preferred of its healthiest in-sync replicas, or to nobody.
func (s *Scheduler) shutdownIntent(i uint32, c *protocol.Copies) Intent {
	if n := s.destination(i); n != nil && c.Has(n.Store) {
		return s.intent(Shutdown, i, n.Member, besideLeading)
	}
	for _, nodes := range [...][]sharding.Member{s.hosts.candidates, s.hosts.replicas, s.view.FullNodes()} {
		var best *metadata.Node
		for _, who := range nodes {
			if n := s.view.NodeOf(who); c.Has(n.Store) && n.Eligible() && (best == nil || n.Rank < best.Rank) {
				best = n
			}
		}
		if best != nil {
			return s.intent(Shutdown, i, best.Member, reasonHasReplica)
		}
	}
	return s.intent(Shutdown, i, sharding.Member{}, reasonAwaitsOwner)
}
