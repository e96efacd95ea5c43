package region

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// After a handoff, the new owner holds a sender's messages until the earlier ones are forwarded or reported as lost. A
// former owner that is partitioned may do neither. So the holds of its shards are short while a partition lasts,
// wherever those shards move next. Other handoffs keep the full time, and stay lossless.

// partitionChanged lists the members that have the condition protocol.FaultPartition.
type partitionChanged struct{ Members []sharding.Member }

func (partitionChanged) event() {}

func (s *Session) tellPartition() {
	var members []sharding.Member
	for m, r := range s.members { // unordered: sorted below
		if r.Conditions.Has(protocol.FaultPartition) {
			members = append(members, m)
		}
	}
	if slices.SortFunc(members, protocol.CompareMembers); !slices.Equal(members, s.partitioned) {
		s.partitioned = members
		s.emit(ToRegion{Event: partitionChanged{members}})
	}
}

func (sh *shard) notePartition(partitioned []sharding.Member) {
	switch {
	case slices.Contains(partitioned, sh.record.Source),
		sh.receiver.Holding() && slices.Contains(partitioned, sh.receiver.Source()):
		sh.partitioned = true
	case len(partitioned) == 0:
		sh.partitioned = false
	}
}

func (sh *shard) holdTimeout(cfg *Config) time.Duration {
	if sh.partitioned {
		return cfg.HoldFor / 5
	}
	return cfg.HoldFor
}
