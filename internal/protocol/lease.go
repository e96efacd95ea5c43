package protocol

import "github.com/droverhq/drover/sharding"

// LeaseVoters are the processes that grant short leases. Without members, short leases are off.
type LeaseVoters struct {
	Version uint64            `cbor:"0,keyasint,omitempty"` // the index of the entry that set them
	Members []sharding.Member `cbor:"1,keyasint,omitempty"`
}

// SetLeaseVoters replaces the lease voters.
type SetLeaseVoters struct {
	Members []sharding.Member `cbor:"0,keyasint,omitempty"`
}

// RevokeLease asks a lease voter to exclude from its promises what the entry at Fence has fenced at a member.
type RevokeLease struct {
	Term   uint64          `cbor:"0,keyasint"`
	Member sharding.Member `cbor:"1,keyasint"`
	Fence  uint64          `cbor:"2,keyasint"`
}

// LeaseRevoked answers RevokeLease once the voter's earlier promises have expired.
type LeaseRevoked struct {
	Member  sharding.Member `cbor:"0,keyasint"`
	Fence   uint64          `cbor:"1,keyasint"`
	Version uint64          `cbor:"2,keyasint"` // the newest LeaseVoters under which the member has pinged the voter
}

// FrameKind implements Message.
func (*RevokeLease) FrameKind() FrameKind { return FrameRevokeLease }

// DirectiveTerm implements Directive.
func (m *RevokeLease) DirectiveTerm() uint64 { return m.Term }

// FrameKind implements Message.
func (*LeaseRevoked) FrameKind() FrameKind { return FrameLeaseRevoked }

// NeedsShortLease reports whether the region serves only under a short lease. That is so if another node can take over
// a shard with its state.
func (g *RegionInfo) NeedsShortLease() bool {
	hasOneReplica := g.Persistence == PersistEmbedded && g.MostStandbys() == 0
	return g.Hosts && (g.Persistence != "" || g.ExternalState) && !hasOneReplica
}
