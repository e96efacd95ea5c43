package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// offerFor is how long after its last Register a refused store counts as there: its node asks every half second.
const offerFor = 3 * time.Second

// offer is an old state of a store, which a node has brought and was refused with.
type offer struct {
	count protocol.StoreCount
	at    sharding.Instant
}

// holds says that the node which brought it is still there.
func (o offer) holds(now sharding.Instant) bool { return o.at != 0 && now < o.at.Add(offerFor) }

// offered notes an old state that was refused, so that an operator can have it rather than nothing. Of two the better
// one counts.
func (m *Machine) offered(msg *protocol.Register) {
	if msg.Count.Records == 0 {
		return
	}
	if o := m.offers[msg.Info.Store]; !o.holds(m.at) || !msg.Count.Less(o.count) {
		m.offers[msg.Info.Store] = offer{*msg.Count, m.at}
	}
}

// recordStoreCount notes the latest count that a member has told, for the entry of its end.
func (p *peer) recordStoreCount(c *protocol.StoreCount) {
	if c != nil && (p.count == nil || p.count.Less(*c)) {
		p.count = c
	}
}

// refuseDiverged commits an empty entry first. A deposed leader also lacks confirmed counts, but cannot commit.
func (m *Machine) refuseDiverged(from sharding.Member, msg *protocol.Register) {
	empty := &protocol.GrantLeases{TTL: m.state.Settings().LeaseTTL}
	m.propose(&protocol.Entry{Kind: protocol.KindGrantLeases, GrantLeases: empty}, func(r Result) {
		if r.Code != "" || !m.state.Diverged(msg) {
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
	for _, n := range m.state.Slots() {
		p, other := m.peers[m.state.MemberAt(n)], m.state.Registration(n).Info.Server
		if p != nil && p.synced && !p.dropping && other != server && slices.Contains(m.raftVoters, other) {
			remaining++
		}
	}
	return 2*remaining <= len(m.raftVoters)
}

// evict takes a store out of the sets, because its node has come back with an empty, outdated or different disk. An
// owner keeps a silent replica that the minimum needs, and cannot see that it is worthless. A node with an outdated
// store is admitted once that is in no set.
func (m *Machine) evict(store sharding.Incarnation) {
	evictable := func(t *metadata.Type) bool { return len(t.Evictable(store)) > 0 }
	if m.evicting || !slices.ContainsFunc(m.state.AllTypes(), evictable) {
		return
	}
	m.evicting = true
	e := &protocol.Entry{Kind: protocol.KindEvictStore, EvictStore: &protocol.EvictStore{Store: store}}
	m.propose(e, func(Result) { m.evicting = false })
}

// evictReplaced evicts the stores of nodes that have come back with another one. The owner of an idle shard would take
// long to notice, and the shard has one replica fewer than it seems until then.
func (m *Machine) evictReplaced() {
	s := m.state
	if m.at < m.replaceAt || m.evicting {
		return
	}
	m.replaceAt = never
	for _, st := range s.Stores() {
		if now := s.StoreAt(s.Newest(st.Node)); !now.IsZero() && now != st.ID {
			if m.evict(st.ID); m.evicting {
				m.replaceAt = m.at.Add(retryAfter)
				return
			}
		}
	}
}

// forgetStore returns the entry that evicts the store of a node that is gone for good, or nil if no shard needs one.
// Nobody waits for that store any more.
func (m *Machine) forgetStore(node sharding.NodeID) (e *protocol.Entry) {
	s := m.state
	for _, st := range s.Stores() {
		if st.Node != node {
			continue
		}
		for _, t := range s.AllTypes() {
			m.run(t).scheduler.StoreForgotten(st.ID)
			if t.HasReplicaIn(st.ID) {
				e = &protocol.Entry{Kind: protocol.KindEvictStore, EvictStore: &protocol.EvictStore{Store: st.ID}}
			}
		}
	}
	return e
}
