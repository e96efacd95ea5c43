package coordinator

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// counts.go detects a store that is behind the log. This file detects a log that is behind a store, or has taken
// another course, because a majority of the voters has come back with old disks.
//
// Each LeaseAck confirms the count that the log has recorded for the node's store. The node persists it, and presents
// it when it registers. Only that store can raise its count, so a log that does not cover a confirmed count has lost
// committed entries, whatever terms, indexes and epochs it has reached since. Uncommitted entries and records play no
// part. The node is refused before it gets a map, so none of its replicas is overwritten or deleted.

// maxHistory is the number of starts for which the log keeps a store's count.
const maxHistory = 64

// recordCount adds a count to the history of a store.
func (s *State) recordCount(st *store, c protocol.ConfirmedCount) {
	switch last := len(st.history) - 1; {
	case s.version < protocol.VersionOfRecovery:
	case last >= 0 && covers(c, st.history[last]):
		st.history[last] = c
	default:
		st.history = append(st.history[max(len(st.history)-maxHistory+1, 0):], c)
	}
}

// covers reports whether a store that has reached c has passed through earlier, under the same start.
func covers(c, earlier protocol.ConfirmedCount) bool {
	return c.Process == earlier.Process && c.Count.Start == earlier.Count.Start &&
		c.Count.Records >= earlier.Count.Records
}

// confirmedCount returns the count for a member's LeaseAck, or zero if the log has none from that process.
func (s *State) confirmedCount(m sharding.Member, reg *registration) protocol.ConfirmedCount {
	if n := s.numbers[reg.info.Store]; n != 0 {
		if h := s.stores[n-1].history; len(h) > 0 && h[len(h)-1].Process == m.Incarnation {
			return h[len(h)-1]
		}
	}
	return protocol.ConfirmedCount{}
}

// diverged reports whether a store has writes from a history that the log lacks.
func (s *State) diverged(msg *protocol.Register) bool {
	n, confirmed := s.numbers[msg.Info.Store], msg.Confirmed
	if n == 0 || msg.Count == nil || confirmed == (protocol.ConfirmedCount{}) {
		return false
	}
	st := &s.stores[n-1]
	recorded := slices.ContainsFunc(st.history, func(c protocol.ConfirmedCount) bool { return covers(c, confirmed) })
	forgotten := len(st.history) == maxHistory && confirmed.Count.Start <= st.history[0].Count.Start
	onlyRestarted := st.count.Less(confirmed.Count) && msg.Count.Records == st.count.Records
	return !recorded && !forgotten && !onlyRestarted
}

// refuseDiverged commits an empty entry first. A deposed leader also lacks confirmed counts, but cannot commit.
func (m *Machine) refuseDiverged(from sharding.Member, msg *protocol.Register) {
	empty := &protocol.GrantLeases{TTL: m.state.settings.LeaseTTL}
	m.propose(&protocol.Entry{Kind: protocol.KindGrantLeases, GrantLeases: empty}, func(r Result) {
		if r.Code != "" || !m.state.diverged(msg) {
			return // the node registers again
		}
		refusal := protocol.Refusal{Code: protocol.RefusedDiverged, Detail: fmt.Sprintf("data_dir/store of node %s "+
			"has writes that the cluster has lost, because voters have come back with old disks", from.Node)}
		if m.needsVote(msg.Info.Server) {
			refusal.Code = protocol.RefusedDivergedVoter
		}
		m.registerAck(from, []protocol.Refusal{refusal})
	})
}

// needsVote reports whether no majority of the voters would remain if a server dropped its Raft log. Only those count
// that this leader has accepted, because the others may have diverged too.
func (m *Machine) needsVote(server sharding.Incarnation) bool {
	if server.IsZero() || m.raftVoters != nil && !slices.Contains(m.raftVoters, server) {
		return false
	}
	remaining := 0
	for _, n := range m.state.members() {
		p, other := m.peers[m.state.slots[n].member], m.state.slots[n].reg.info.Server
		if p != nil && p.synced && !p.dropping && other != server && slices.Contains(m.raftVoters, other) {
			remaining++
		}
	}
	return 2*remaining <= len(m.raftVoters)
}
