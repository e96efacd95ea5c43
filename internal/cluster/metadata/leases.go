package metadata

import (
	"slices"

	"github.com/droverhq/drover/sharding/protocol"
)

// applySettleTTL counts only if no longer lease was granted since it was proposed.
func (s *State) applySettleTTL(c *protocol.SettleTTL) Result {
	if c.Was != s.longestTTL {
		return refuse(CodeConflict, "the longest lease TTL is %d ms, expected was %d", s.longestTTL, c.Was)
	}
	s.longestTTL = c.Longest
	return Result{}
}

func (s *State) applySetLeaseVoters(e *protocol.SetLeaseVoters) Result {
	s.leaseVoters = protocol.LeaseVoters{Version: s.index, Members: slices.Clone(e.Members)}
	s.mapChanged()
	return Result{}
}
