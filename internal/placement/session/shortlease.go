package session

import "github.com/droverhq/drover/internal/protocol"

// The short lease (internal/placement/lease) is held by the shell. The session passes on what the leader says
// about it.

type (
	// AdoptLeaseVoters is a command of the Session. It follows the Covered of the same LeaseAck.
	AdoptLeaseVoters struct {
		Voters  protocol.LeaseVoters
		Members int // of the cluster
	}
	// RevokeLease is a command of the Session, for this node's lease voter.
	RevokeLease struct{ Request *protocol.RevokeLease }
	// ShortLeaseStarved tells the Session that a version of the voters grants this node no lease.
	ShortLeaseStarved struct{ Version uint64 }
)

func (AdoptLeaseVoters) command() {}
func (RevokeLease) command()      {}
func (ShortLeaseStarved) event()  {}

func (s *Session) reportStarved(version uint64) {
	if s.now >= s.starvedAt.Add(retryEvery) && s.now < s.leaseUntil {
		s.starved, s.starvedAt = version, s.now
		s.renewSoon()
	}
}
