package coordinator

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// announcement returns the message by which the leader of a term announces itself.
func announcement(s *metadata.State, term uint64) *protocol.Leading {
	if s.Created() {
		return &protocol.Leading{Term: term, Active: s.Version()}
	}
	return &protocol.Leading{Term: term}
}

// activationEntry turns a request into its entry, or says who does not read the version yet.
func activationEntry(s *metadata.State, q ActivateVersion) (*protocol.Entry, Result) {
	body := &protocol.ActivateVersion{Version: q.Version, Servers: q.Servers}
	if r := s.CheckActivation(body); r.Code != "" {
		return nil, r
	}
	if q.Version > protocol.Newest {
		return nil, refuse(CodeRefused, "version %d is not known to this release, which reads %d to %d", q.Version,
			protocol.OldestVersion, protocol.Newest)
	}
	return &protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: body}, Result{}
}

// writeUnder gives an entry the version that it is written under: the active one, and that of its own where it
// activates one or creates the cluster.
func (m *Machine) writeUnder(e *protocol.Entry) {
	e.V = m.state.Version()
	switch {
	case e.ActivateVersion != nil:
		e.V = e.ActivateVersion.Version
	case e.CreateCluster != nil:
		e.V = max(e.V, e.CreateCluster.Version)
	}
}
