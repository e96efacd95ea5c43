package constraint

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Unlike a rule, the room on a node depends on the other shards. So a Set counts what the log has given to each node,
// and what is reserved there. The owners of one decision are checked in order, and each is reserved before the next is
// checked. An entry on its way into the log has a reservation until it is applied or lost.
//
// The figures are those of the policy's last call, so a decision is checked against what it has seen.

const (
	// figuresLast is how long the figures of a call are used before they are read again.
	figuresLast = time.Second
	// firstFigures is how long a new leader waits for the figures of a node's shards. The few that it has from its
	// predecessor would give a misleading mean.
	firstFigures = 5 * time.Second
	// costOfCount is the estimated time to count one shard.
	costOfCount = 25 * time.Nanosecond
)

// usage is what the nodes hold.
type usage struct {
	load       pluginapi.ShardLoads
	loadAt     sharding.Instant
	declared   metadata.Declarations // that load includes
	awaitUntil sharding.Instant      // the end of firstFigures; 0 if no shard had an owner when the term began

	reservations []*Reservation
	reserved     map[sharding.Member]int // how many shards they bring to each node

	counted *limits   // of the log and the reservations; nil after any change
	starts  slowStart // is counted along with that
}

func (u *usage) setLoad(load pluginapi.ShardLoads, at sharding.Instant, declared metadata.Declarations) {
	u.load, u.loadAt, u.declared = load, at, declared
	u.counted = nil
}

// Reservation holds room for shards that the log has not given to their nodes yet.
type Reservation struct {
	set      *Set
	arrivals []arrival
	failover *protocol.Entry // that may fail over shards (failover.go), or nil
}

type arrival struct {
	shard uint32
	at    sharding.Member
}

// Reserve returns an empty reservation. The caller must release it.
func (s *Set) Reserve() *Reservation {
	r := &Reservation{set: s}
	s.usage.reservations = append(s.usage.reservations, r)
	return r
}

// ReserveEntry returns a reservation for the owners that an entry chooses, or may fail over to.
func (s *Set) ReserveEntry(e *protocol.Entry) *Reservation {
	r := s.Reserve()
	switch {
	case e.PlanMoves != nil:
		for _, mv := range e.PlanMoves.Moves {
			r.Add(uint32(mv.Shard), mv.Target)
		}
	case e.AssignHomes != nil:
		for _, home := range e.AssignHomes.Homes {
			r.Add(uint32(home.Shard), home.Owner)
		}
	default:
		r.failover, s.usage.counted = e, nil
	}
	return r
}

// Add reserves room for a shard on a node. It ignores the zero member.
func (r *Reservation) Add(shard uint32, at sharding.Member) {
	s, u := r.set, &r.set.usage
	if at.IsZero() {
		return
	}
	r.arrivals = append(r.arrivals, arrival{shard, at})
	if s.t.HasWorkers() {
		if u.reserved == nil {
			u.reserved = map[sharding.Member]int{}
		}
		u.reserved[at]++
	}
	if u.counted != nil && s.HasLimits() {
		s.count(shard, at)
	}
}

// Release ends the reservation.
func (r *Reservation) Release() {
	u := &r.set.usage
	u.reservations = slices.DeleteFunc(u.reservations, func(other *Reservation) bool { return other == r })
	if len(r.arrivals) > 0 || r.failover != nil {
		u.counted = nil
	}
	for _, a := range r.arrivals {
		if u.reserved[a.at] > 1 {
			u.reserved[a.at]--
		} else {
			delete(u.reserved, a.at)
		}
	}
}

// ShardChanged follows an entry that has changed a shard.
func (s *Set) ShardChanged() { s.usage.counted = nil }

// HasLimits reports whether a hard limit is known to bind.
func (s *Set) HasLimits() bool {
	return len(s.Policy.terms.Limits) > 0 && s.Policy.Binds() && !s.IgnoresLimits
}

// IsOverLimit reports whether a node holds more than a hard limit allows, with the shards on their way to it.
func (s *Set) IsOverLimit(slot uint32) bool {
	if !s.HasLimits() {
		return false
	}
	node := s.Policy.at(s.t.Node(slot))
	return node.evaluated && s.limits().isExceeded(node.index)
}

// BeyondLimits returns the shards of a worker type that have no owner, and a figure above the hard limit of every
// worker, in ascending order. They do not count in the mean, or no shard without a figure would seem to fit.
func (s *Set) BeyondLimits() []uint32 {
	if !s.HasLimits() {
		return nil
	}
	return s.limits().in.Waiting
}

// limits returns the present count. It needs HasLimits.
func (s *Set) limits() *limits {
	u := &s.usage
	now, declared := s.leader.Now(), metadata.DeclarationsOf(s.t)
	if now >= u.loadAt.Add(figuresLast) || declared != u.declared {
		u.setLoad(s.leader.Loads(), now, declared)
	}
	if u.counted != nil {
		return u.counted
	}
	s.leader.Charge(int(s.t.NumShards()), costOfCount)
	u.counted = countLimits(s.Policy.terms.Limits, s.loggedPlacement())
	u.counted.triesGuesses = true // or its figure would never be known
	u.starts = s.countStarts()
	for _, r := range u.reservations {
		for _, a := range r.arrivals {
			s.count(a.shard, a.at)
		}
	}
	s.countFailovers()
	return u.counted
}

// loggedPlacement returns the owners and targets in the log, by their indices in the terms, with the present figures.
func (s *Set) loggedPlacement() *pluginapi.Snapshot {
	t := s.t
	nodes := slices.Repeat([]int{pluginapi.NoTarget}, t.Cluster().NumSlots())
	for _, slot := range t.Slots() {
		nodes[slot] = s.Policy.at(t.Node(slot)).index
	}
	in := &pluginapi.Snapshot{Owners: make([]uint32, t.NumShards()), Load: s.usage.load}
	for i, slot := range t.Owners() {
		in.Owners[i] = uint32(nodes[slot]) // NoTarget becomes NoOwner
		if target := t.Target(uint32(i)); target != 0 {
			in.Busy = append(in.Busy, pluginapi.Busy{Shard: uint32(i), Target: nodes[target]})
		}
	}
	if t.HasWorkers() {
		in.Waiting = beyondLimits(s.Policy.terms.Limits, in)
	}
	return in
}

// count adds a shard that is on its way to a member to the present count.
func (s *Set) count(shard uint32, at sharding.Member) {
	if shard < s.t.NumShards() { // the type may have shrunk since it was reserved
		node := s.Policy.input.NodeIndex(string(at.Node))
		s.usage.counted.arrive(shard, node)
		s.usage.starts.arrive(s.usage.counted.unmeasuredBy(shard) != "", node)
	}
}
