package ordering

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Range is the numbers From to To, inclusive. It is empty if To is 0.
type Range struct{ From, To uint64 }

// Sequence numbers one sender's messages to one shard. The zero value has no route.
type Sequence struct {
	last     uint64 // the last number given; it only grows
	route    route
	previous *closedRoute // nil unless a former owner was asked to relay a notice
}

// route is the owner to which messages are sent, under one epoch.
type route struct {
	owner sharding.Member
	epoch sharding.Epoch
	first uint64 // the first number that no SenderMoved covers yet

	// The owner must not wait for these numbers, and only the sender can tell it so.
	// At most one of floor and lost is announced; see Gap.
	floor     uint64 // after a failover: the owner knows no last number, so it must skip all from 1 up to here
	lost      Range  // after a handoff: it knows the last number, but no former owner will relay a notice for these
	announced bool   // the owner has been told on the present stream
}

type closedRoute struct {
	owner   sharding.Member
	numbers Range
	at      sharding.Instant
}

// Last returns the last number given.
func (s *Sequence) Last() uint64 { return s.last }

// Owner returns the owner of the route, or zero.
func (s *Sequence) Owner() sharding.Member { return s.route.owner }

// Epoch returns the epoch of the route.
func (s *Sequence) Epoch() sharding.Epoch { return s.route.epoch }

// Next returns the number of a message that is put on the route now.
func (s *Sequence) Next() uint64 {
	s.last++
	return s.last
}

// Close returns the numbers that were given since the last Open or Close, if any. The caller sends them to the route's
// owner as SenderMoved and calls Moved, or else passes them to Open as lost.
func (s *Sequence) Close() (Range, bool) {
	if s.route.owner.IsZero() || s.route.first > s.last {
		return Range{}, false
	}
	numbers := Range{s.route.first, s.last}
	s.route.first = s.last + 1
	return numbers, true
}

// Moved records that the route's owner was sent SenderMoved.
func (s *Sequence) Moved(numbers Range, now sharding.Instant) {
	s.previous = &closedRoute{s.route.owner, numbers, now}
}

// Open follows Close, and begins the route to a record's owner. It inherits a Gap that was never announced.
func (s *Sequence) Open(rec *protocol.ShardRecord, lost Range) {
	old := s.route
	if gap, exists := s.Gap(); exists && !old.announced {
		lost = Range{gap.From, max(lost.To, gap.To)}
	}
	s.route = route{owner: rec.Owner, epoch: rec.Epoch, first: s.last + 1}
	if old.epoch < rec.Chain {
		s.route.floor = s.last
	} else {
		s.route.lost = lost
	}
}

// Gap returns the numbers for which the sender itself owes the route's owner a notice, if any.
func (s *Sequence) Gap() (Range, bool) {
	if s.route.floor > 0 {
		return Range{1, s.route.floor}, true
	}
	return s.route.lost, s.route.lost.To > 0
}

// SetAnnounced records that the notice for Gap was sent, or that the stream which carried it has broken.
func (s *Sequence) SetAnnounced(announced bool) { s.route.announced = announced }

// MemberGone reports whether Gap has grown, because the previous owner has gone and may never have relayed its notice.
// One that goes within grace of SenderMoved is shutting down, and what it has forwarded may still arrive.
func (s *Sequence) MemberGone(m sharding.Member, now sharding.Instant, grace time.Duration) bool {
	previous := s.previous
	if previous == nil || previous.owner != m {
		return false
	}
	s.previous = nil
	if now.Sub(previous.at) < grace || s.route.lost.To > 0 || s.route.owner == m {
		return false
	}
	s.route.lost, s.route.announced = previous.numbers, false
	return true
}
