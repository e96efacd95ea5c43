package lease

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Never is the deadline while short leases are off.
const Never = sharding.Instant(math.MaxInt64)

const (
	linger = 10 * time.Second // pings go on for so long after the lease was last needed

	// D covers so many of the slowest recent round trips, and so many pings at a voter's target rate per second.
	roundTrips    = 4
	recentFor     = 2 * time.Second
	maxPingRate   = 5000
	pingsPerLease = 3

	starvedAfter = time.Second
)

// Holder keeps one node's short lease.
type Holder struct {
	off     Mutations
	set     protocol.LeaseVoters
	members int // the size of the cluster

	applied uint64 // the revision of the shard map that all regions have applied
	awaited uint64 // an F for which a promise did not count

	until    []sharding.Instant // by voter: its promises count until then
	answered []sharding.Instant // by voter: when the last ping that it has answered was sent
	deadline sharding.Instant

	pingAt    sharding.Instant // the next ping is not due before
	mustPing  bool             // one is due even without demand
	neededAt  sharding.Instant
	slowest   time.Duration // round trip to a majority
	slowestAt sharding.Instant

	starvedSince sharding.Instant // the first LeaseAck that found the lease expired, although it was needed
}

// NewHolder returns a Holder for which short leases are off.
func NewHolder(off Mutations) *Holder { return &Holder{off: off, deadline: Never} }

// Deadline returns the end of the lease. Those who check the lease must see it before the next ping is sent (O2).
func (h *Holder) Deadline() sharding.Instant { return h.deadline }

// Voters returns those who get the pings.
func (h *Holder) Voters() protocol.LeaseVoters { return h.set }

// Applied says that all regions have applied the map up to a revision.
func (h *Holder) Applied(revision uint64) {
	if h.applied = max(h.applied, revision); h.awaited != 0 && h.applied >= h.awaited {
		h.awaited, h.pingAt = 0, 0
	}
}

// Adopt takes the voters of a LeaseAck whose revision all regions have applied (O1). members is the size of the
// cluster. One ping follows, which tells the voters that this node uses their set.
func (h *Holder) Adopt(now sharding.Instant, set protocol.LeaseVoters, members int) {
	h.members, h.mustPing = members, true
	if set.Version > h.set.Version { // O2
		n := len(set.Members)
		h.set, h.until, h.answered = set, make([]sharding.Instant, n), make([]sharding.Instant, n)
		if h.deadline, h.pingAt, h.starvedSince = 0, 0, 0; n == 0 {
			h.deadline = Never
		}
	}
	if now >= h.deadline && h.isNeeded(now) {
		h.starvedSince = cmp.Or(h.starvedSince, now)
	}
}

func (h *Holder) isNeeded(now sharding.Instant) bool {
	return h.neededAt != 0 && now.Sub(h.neededAt) < linger
}

// Starved reports whether this node reaches the leader, but has long failed to get the promises that it needs.
func (h *Holder) Starved(now sharding.Instant) bool {
	return h.starvedSince != 0 && now.Sub(h.starvedSince) >= starvedAfter && h.isNeeded(now)
}

// Tick returns the ping that is due, if any, and the time until the next Tick; 0: until something changes. needed says
// that the lease was checked since the last Tick.
func (h *Holder) Tick(now sharding.Instant, needed bool) (ping *Frame, next time.Duration) {
	if needed {
		h.neededAt = now
	}
	if len(h.set.Members) == 0 || !h.mustPing && !h.isNeeded(now) {
		h.starvedSince = 0
		return nil, 0
	}
	if now >= h.pingAt {
		d := max(MinDuration, time.Duration(h.members)*pingsPerLease*time.Second/maxPingRate, roundTrips*h.slowest)
		ping = &Frame{SentAt: now, Duration: min(d, MaxDuration), Version: h.set.Version}
		h.mustPing, h.pingAt = false, now.Add(min(d, 2*MinDuration)/pingsPerLease)
	}
	return ping, h.pingAt.Sub(now)
}

// Promised takes a voter's answer (O3).
func (h *Holder) Promised(now sharding.Instant, from sharding.Member, p Frame) {
	i := slices.Index(h.set.Members, from)
	if i < 0 || p.Version != h.set.Version || p.SentAt > now {
		return
	}
	before := ofMajority(h.answered)
	h.answered[i] = max(h.answered[i], p.SentAt)
	if sentAt := ofMajority(h.answered); sentAt > before {
		if rtt := now.Sub(sentAt); rtt >= h.slowest || now.Sub(h.slowestAt) > recentFor {
			h.slowest, h.slowestAt = rtt, now
		}
	}
	if p.Fence > h.applied {
		h.awaited = max(h.awaited, p.Fence)
		return
	}
	if h.off.FromSend {
		p.SentAt = now
	}
	h.until[i] = max(h.until[i], p.SentAt.Add(p.Duration))
	if h.deadline = ofMajority(h.until); now < h.deadline { // O4
		h.starvedSince = 0
	}
}

// ofMajority returns the latest instant that a majority has reached.
func ofMajority(of []sharding.Instant) sharding.Instant {
	sorted := append(make([]sharding.Instant, 0, 8), of...)
	slices.Sort(sorted)
	return sorted[(len(sorted)-1)/2]
}
