package config

import "github.com/droverhq/drover/internal/base/selector"

// VoterSelector returns raft.voters of a valid configuration.
func (r Raft) VoterSelector() selector.Selector {
	s, _ := selector.Parse(r.Voters) // Validate reports the error
	return s
}
