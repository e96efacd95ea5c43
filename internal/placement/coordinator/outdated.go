package coordinator

import "github.com/droverhq/drover/internal/protocol"

// A cluster runs only under protocol.OldestPeer or later, but its log may end under any older version: the cluster was
// stopped, and started whole on this release. Its leader then does not act after the barrier. It registers nobody and
// grants no lease, so nothing is written under the old version. The shell checks that no node of an older release is
// running, and requests UpgradeWhole. Once that entry is applied, the leader acts as after any election, and waits out
// the old leases. If the entry fails or the leader changes, the shell of the leader requests it again.

// UpgradeWhole activates the newest version in an outdated cluster.
type UpgradeWhole struct{}

func (UpgradeWhole) request() {}

// Outdated reports whether this server leads Raft, and waits for UpgradeWhole.
func (m *Machine) Outdated() bool { return m.outdated }

func (m *Machine) leadUnlessOutdated() {
	m.outdated = m.state.Created() && m.state.Version() < protocol.OldestPeer
	if !m.outdated {
		m.lead()
	}
}

func (m *Machine) upgradeWhole(answer func(Result)) {
	if !m.outdated {
		answer(refuse(CodeNotLeader, "this server does not lead a cluster below version %d", protocol.OldestPeer))
		return
	}
	body := &protocol.ActivateVersion{Version: protocol.Newest, Whole: true}
	m.propose(&protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: body}, answer)
}
