package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The leader's part in the short lease (internal/placement/lease). It keeps the lease voters equal to the registered
// processes of Raft's voters, and revokes the promises that cover a fenced shard.
//
// Short leases are off while fewer than three voters are registered, and for a while after a member has reported that
// it reaches the leader but not a majority of them. The long lease alone then serves better.

const (
	minLeaseVoters = 3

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

// namedLeaseVoters returns them for a LeaseAck.
func namedLeaseVoters(s *metadata.State) *protocol.LeaseVoters {
	if s.LeaseVoters().Version == 0 {
		return nil
	}
	return new(s.LeaseVoters())
}

func (m *Machine) wantedLeaseVoters() (voters []sharding.Member) {
	s := m.state
	for _, n := range s.Slots() {
		who, reg := s.MemberAt(n), s.Registration(n)
		if slices.Contains(m.raftVoters, reg.Info.Server) && !reg.Ends && s.Newest(who.Node) == n {
			voters = append(voters, who)
		}
	}
	if len(voters) < minLeaseVoters || m.cfg.LongLeaseOnly || m.at < m.short.offUntil {
		return nil
	}
	return voters
}

func (m *Machine) reviewLeaseVoters() {
	if m.short.proposed || m.raftVoters == nil {
		return
	}
	if voters := m.wantedLeaseVoters(); !slices.Equal(voters, m.state.LeaseVoters().Members) {
		m.short.proposed = true
		body := &protocol.SetLeaseVoters{Members: voters}
		m.propose(&protocol.Entry{Kind: protocol.KindSetLeaseVoters, SetLeaseVoters: body},
			func(Result) { m.short.proposed = false })
	}
}

// starved takes a member's report that it gets no short lease from a version of the voters.
func (m *Machine) starved(who sharding.Member, version uint64) {
	s, l := m.state, &m.short
	if version != s.LeaseVoters().Version || m.at < l.offUntil || !servesUnderShortLease(s, who) {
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
func servesUnderShortLease(s *metadata.State, who sharding.Member) bool {
	n, reg := s.Registered(who)
	for _, t := range s.AllTypes() {
		if g := reg.Region(t.Name()); g == nil || !g.NeedsShortLease() {
			continue
		}
		for i := range t.UnorderedShardsOf(n) { // unordered: any one decides
			if t.Owner(i) == n && t.State(i) != protocol.Fenced {
				return true
			}
		}
	}
	return false
}

// revoked reports whether no short lease covers a fenced shard any more (L1). Otherwise it asks the voters, and
// returns when it must be called again.
func (m *Machine) revoked(t *metadata.Type, i uint32) (done bool, again sharding.Instant) {
	s := m.state
	owner, reg := s.MemberAt(t.Owner(i)), s.Registration(t.Owner(i))
	fence, set := t.FencedAt(i), s.LeaseVoters()
	p := m.peers[owner]
	if len(set.Members) == 0 || p == nil || reg == nil {
		return false, never
	}
	if g := reg.Region(t.Name()); g == nil || !g.NeedsShortLease() {
		return false, never
	}
	if m.leases.Revoked(owner, fence, set) || m.cfg.Off.Lease.Detector && reg.Conditions.Unresponsive() {
		return true, never
	}
	due, again := m.leases.Revoke(owner, m.at, fence)
	if due != 0 {
		for _, voter := range set.Members {
			m.send(voter, &protocol.RevokeLease{Term: m.term, Member: owner, Fence: due})
		}
	}
	return false, again
}

func (m *Machine) leaseRevoked(voter sharding.Member, msg *protocol.LeaseRevoked) {
	if m.peers[msg.Member] == nil || !slices.Contains(m.state.LeaseVoters().Members, voter) {
		return
	}
	isNew := m.leases.Reported(voter, *msg)
	if !isNew {
		return
	}
	for _, t := range m.state.AllTypes() {
		if r := m.run(t); t.AnyFenced() {
			r.workDue = min(r.workDue, m.at)
		}
	}
}
