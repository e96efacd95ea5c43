package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader's part in the short lease (internal/cluster/lease). It keeps the lease voters equal to the registered
// processes of Raft's voters, and revokes the promises that cover a fenced shard.
//
// Short leases are off while fewer than three voters are registered, and for a while after a member has reported that
// it reaches the leader but not a majority of them. The long lease alone then serves better.

const (
	minLeaseVoters = 3
	revokeEvery    = 100 * time.Millisecond

	// The pause doubles while members are starved again soon after it.
	minStarvedPause = 30 * time.Second
	maxStarvedPause = 16 * time.Minute
)

// shortLeases is the leader's state for one term.
type shortLeases struct {
	proposed bool             // a SetLeaseVoters is in flight
	offUntil sharding.Instant // because a member was starved
	pause    time.Duration    // the last such time
}

// revocation collects the voters' reports about one member.
type revocation struct {
	fence    uint64 // the highest that they were asked about
	repeatAt sharding.Instant
	reports  map[sharding.Member]protocol.LeaseRevoked // by voter
}

// LeaseVoters returns the processes that grant short leases. The caller must not change them.
func (s *State) LeaseVoters() protocol.LeaseVoters { return s.leaseVoters }

// namedLeaseVoters returns them for a LeaseAck.
func (s *State) namedLeaseVoters() *protocol.LeaseVoters {
	if s.leaseVoters.Version == 0 {
		return nil
	}
	return new(s.leaseVoters)
}

func (s *State) applySetLeaseVoters(e *protocol.SetLeaseVoters) Result {
	s.leaseVoters = protocol.LeaseVoters{Version: s.index, Members: slices.Clone(e.Members)}
	s.mapChanged()
	return Result{}
}

func (m *Machine) wantedLeaseVoters() (voters []sharding.Member) {
	s := m.state
	for _, n := range s.members() {
		who, reg := s.slots[n].member, s.slots[n].reg
		if slices.Contains(m.raftVoters, reg.info.Server) && !reg.ends && s.newest(who.Node) == n {
			voters = append(voters, who)
		}
	}
	if len(voters) < minLeaseVoters || m.cfg.LongLeaseOnly || m.at < m.short.offUntil {
		return nil
	}
	return voters
}

func (m *Machine) reviewLeaseVoters() {
	if m.short.proposed || m.raftVoters == nil || !m.state.hasHealth() {
		return
	}
	if voters := m.wantedLeaseVoters(); !slices.Equal(voters, m.state.leaseVoters.Members) {
		m.short.proposed = true
		body := &protocol.SetLeaseVoters{Members: voters}
		m.propose(&protocol.Entry{Kind: protocol.KindSetLeaseVoters, SetLeaseVoters: body},
			func(Result) { m.short.proposed = false })
	}
}

// starved takes a member's report that it gets no short lease from a version of the voters.
func (m *Machine) starved(who sharding.Member, version uint64) {
	s, l := m.state, &m.short
	if version != s.leaseVoters.Version || m.at < l.offUntil || !s.servesUnderShortLease(who) {
		return
	}
	if m.at.Sub(l.offUntil) > minStarvedPause {
		l.pause = 0
	}
	l.pause = min(max(2*l.pause, minStarvedPause), maxStarvedPause)
	l.offUntil = m.at.Add(l.pause)
	m.note(Note{Kind: NoteSettingsChanged, Level: Warn, Node: who.Node, Text: fmt.Sprintf(
		"fast failover is off for %s, because node %s cannot reach a majority of the voters in time: check its "+
			"network and processor load", l.pause, who.Node)})
	m.reviewLeaseVoters()
}

// servesUnderShortLease is false once all such shards of a member have failed over, or are about to.
func (s *State) servesUnderShortLease(who sharding.Member) bool {
	n, reg := s.registered(who)
	for _, t := range s.types {
		if g := reg.region(t.name); g == nil || !g.NeedsShortLease() {
			continue
		}
		for i := range s.indexOf(t).bySlot[n] { // unordered: any one decides
			if t.owner[i] == n && t.state[i] != protocol.Fenced {
				return true
			}
		}
	}
	return false
}

// revoked reports whether no short lease covers a fenced shard any more (L1). Otherwise it asks the voters, and
// returns when it must be called again.
func (m *Machine) revoked(t *typeState, i uint32) (done bool, again sharding.Instant) {
	s := m.state
	owner, fence, set := s.slots[t.owner[i]], t.fenced[i], s.leaseVoters
	p := m.peers[owner.member]
	if len(set.Members) == 0 || p == nil || owner.reg == nil {
		return false, never
	}
	if g := owner.reg.region(t.name); g == nil || !g.NeedsShortLease() {
		return false, never
	}
	r := &p.revocation
	hasReported := func(voter sharding.Member) bool {
		report := r.reports[voter]
		return report.Fence >= fence && (report.Version == set.Version || m.cfg.Off.Lease.Version)
	}
	reports := 0
	for _, voter := range set.Members {
		if hasReported(voter) {
			reports++
		}
	}
	if 2*reports > len(set.Members) || m.cfg.Off.Lease.Detector && owner.reg.conditions.Unresponsive() {
		return true, never
	}
	if fence > r.fence || m.at >= r.repeatAt {
		r.fence, r.repeatAt = max(r.fence, fence), m.at.Add(revokeEvery)
		for _, voter := range set.Members {
			m.send(voter, &protocol.RevokeLease{Term: m.term, Member: owner.member, Fence: r.fence})
		}
	}
	return false, r.repeatAt
}

func (m *Machine) leaseRevoked(voter sharding.Member, msg *protocol.LeaseRevoked) {
	p := m.peers[msg.Member]
	if p == nil || !slices.Contains(m.state.leaseVoters.Members, voter) || p.revocation.reports[voter] == *msg {
		return
	}
	if p.revocation.reports == nil {
		p.revocation.reports = map[sharding.Member]protocol.LeaseRevoked{}
	}
	p.revocation.reports[voter] = *msg
	for _, t := range m.state.types {
		if r := m.run(t); len(t.fenced) > 0 {
			r.workDue = min(r.workDue, m.at)
		}
	}
}
