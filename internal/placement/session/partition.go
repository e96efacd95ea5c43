package session

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// PartitionChanged is the event that tells regions which members have the condition protocol.FaultPartition.
type PartitionChanged struct{ Members []sharding.Member } // in order

// RegionEvent marks it as one.
func (PartitionChanged) RegionEvent() {}

// notifyPartition tells the regions if the partitioned members have changed.
func (s *Session) notifyPartition() {
	var members []sharding.Member
	for m, r := range s.members { // unordered: sorted below
		if r.Conditions.Has(protocol.FaultPartition) {
			members = append(members, m)
		}
	}
	slices.SortFunc(members, protocol.CompareMembers)
	if !slices.Equal(members, s.partitioned) {
		s.partitioned = members
		s.emit(ToRegion{Event: PartitionChanged{members}})
	}
}
