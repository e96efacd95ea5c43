package lease

import (
	"maps"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Voter grants short leases. One lock must guard all of its methods (V1).
type Voter struct {
	off    Mutations
	owners map[sharding.Member]promises
}

// promises is what a voter knows of one owner.
type promises struct {
	until   sharding.Instant
	version uint64           // the highest that its pings have named
	fence   uint64           // F
	earlier sharding.Instant // when the promises expire that were made before fence was last raised
}

// NewVoter returns a Voter that has promised nothing.
func NewVoter(off Mutations) *Voter { return &Voter{off: off, owners: map[sharding.Member]promises{}} }

// Promise answers a ping. The extra tenth allows for clocks that run at different rates.
func (v *Voter) Promise(now sharding.Instant, from sharding.Member, ping Frame) Frame {
	p := v.owners[from]
	p.until, p.version = max(p.until, now.Add(ping.Duration+ping.Duration/10)), max(p.version, ping.Version)
	v.owners[from] = p
	ping.Promise, ping.Fence = true, p.fence
	return ping
}

// Revoke raises F (V2). It returns the report, or else the time after which it must be called again.
func (v *Voter) Revoke(now sharding.Instant, r *protocol.RevokeLease) (*protocol.LeaseRevoked, time.Duration) {
	p := v.owners[r.Member]
	if r.Fence > p.fence {
		p.fence, p.earlier = r.Fence, p.until
		v.owners[r.Member] = p
	}
	if now < p.earlier && !v.off.Promises {
		return nil, p.earlier.Sub(now)
	}
	if v.off.Memory {
		v.owners[r.Member] = promises{version: p.version}
	}
	return &protocol.LeaseRevoked{Member: r.Member, Fence: p.fence, Version: p.version}, 0
}

// Forget drops the owners that a revision of the map no longer has, once there are more owners than members. If one
// left after its fence, it has no long lease from before that fence either.
func (v *Voter) Forget(now sharding.Instant, revision uint64, members []protocol.MemberRecord) {
	if len(v.owners) <= len(members) {
		return
	}
	registered := make(map[sharding.Member]bool, len(members))
	for i := range members {
		registered[members[i].Member] = true
	}
	maps.DeleteFunc(v.owners, func(m sharding.Member, p promises) bool {
		return !registered[m] && revision >= p.fence && now >= p.until
	})
}
