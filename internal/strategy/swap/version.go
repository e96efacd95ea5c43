package swap

import (
	"fmt"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

// errSearchTooEarly refuses a policy that carries a search. A node of cluster version 13 cannot load it, and as the
// leader would allocate by hash.
var errSearchTooEarly = &problem.Error{
	Kind: problem.NotYet,
	Detail: fmt.Sprintf("this policy carries a search, which needs cluster version %d; that version is not active yet",
		protocol.VersionOfSafeDefaults),
	Hint: "upgrade all nodes, run drover cluster upgrade --activate, and try again",
}

// checkVersion is the leader's check that every node that may lead can run a module.
func (s *Service) checkVersion(wasm []byte) error {
	active := false
	s.raft.View(func(m *coordinator.Machine) { active = m.State().Version() >= protocol.VersionOfSafeDefaults })
	if !active && host.HasSearch(wasm) {
		return errSearchTooEarly
	}
	return nil
}
