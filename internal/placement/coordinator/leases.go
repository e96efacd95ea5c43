package coordinator

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// peer is what the leader knows of a member beside the log.
type peer struct {
	known       bool // it is registered, and settleAt is set
	before      bool // it was registered when this term began
	registering bool
	asked       *protocol.Register // the last one, answered when the registration commits
	dropping    bool               // a Deregister is in flight: nothing is acknowledged
	judging     bool               // a SetHealth is in flight

	synced  bool              // it follows the map from sent on
	sent    sharding.Revision // of the last update sent
	applied sharding.Revision // that it has told of
	lacks   sharding.Instant  // since when it has lacked some of what it was sent, without telling of any progress

	settleAt sharding.Instant
	renewal  *renewal             // waits for the next GrantLeases
	backUpAt sharding.Instant     // see backUp
	count    *protocol.StoreCount // of its store, as it told last
}

// renewal is a Renew that came in at a known instant.
type renewal struct {
	msg *protocol.Renew
	at  sharding.Instant
}

// withMargin adds what clocks may differ by: a tenth.
func withMargin(ttl time.Duration) time.Duration { return ttl + ttl/10 }

// ttl is the present TTL as the leader counts it, with the margin.
func (m *Machine) ttl() time.Duration { return m.counted(m.state.Settings().LeaseTTL) }

func (m *Machine) counted(ms int64) time.Duration {
	d := time.Duration(ms) * time.Millisecond
	if m.cfg.Off.LeaseMargin {
		return d
	}
	return withMargin(d)
}

func (m *Machine) renew(from sharding.Member, msg *protocol.Renew) {
	p := m.peers[from]
	if p == nil || p.dropping {
		return
	}
	if !p.synced {
		m.hint(from) // it has not registered with this leader
	}
	if !m.state.MayRenew(from, msg.Count) {
		return
	}
	p.recordStoreCount(msg.Count)
	m.leases.Heard(from, m.at)
	p.renewal, m.renewing = &renewal{msg, m.at}, true
	if msg.Starved != 0 {
		m.starved(from, msg.Starved)
	}
	if msg.Backup != nil {
		m.loads.Restore(m.at, msg.Backup)
	}
	if msg.Load != nil {
		m.loads.Report(m.at, m.wall, from, msg.Load, m.reportInterval())
	}
}

// grant proposes one entry for all renewals that wait; those that come in meanwhile share the next. The
// entry is appended after they came in, so once it has committed no later leader can have missed it.
func (m *Machine) grant() {
	if m.granting || !m.renewing {
		return
	}
	m.renewing = false
	var members []sharding.Member
	var waiting []*renewal
	var counts []protocol.StoreCount
	news := false
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		p := m.peers[who]
		if p != nil && p.renewal != nil && p.synced && !p.dropping {
			members, waiting = append(members, who), append(waiting, p.renewal)
			counts = append(counts, protocol.StoreCount{})
			if c := m.state.UnrecordedCount(who, p.renewal.msg.Count); c != nil {
				counts[len(counts)-1], news = *c, true
			}
			p.renewal = nil
		}
		m.renewing = m.renewing || p != nil && p.renewal != nil
	}
	if len(members) == 0 {
		return
	}
	if !news {
		counts = nil
	}
	m.granting = true
	ttl := m.state.Settings().LeaseTTL
	m.propose(&protocol.Entry{
		Kind:        protocol.KindGrantLeases,
		GrantLeases: &protocol.GrantLeases{Members: members, TTL: ttl, Counts: counts},
	}, func(r Result) {
		m.granting = false
		if r.Code != "" {
			return // the members renew again
		}
		for i, who := range members {
			m.acknowledge(who, waiting[i], ttl)
		}
	})
}

// acknowledge extends a member's lease: first the map up to the present
// revision, then the acknowledgement that names it.
func (m *Machine) acknowledge(who sharding.Member, w *renewal, ttl int64) {
	p := m.peers[who]
	_, reg := m.state.Registered(who)
	if reg == nil || p == nil || p.dropping {
		return
	}
	if p.applied.Less(w.msg.Applied) {
		p.applied, p.lacks = w.msg.Applied, w.at
	}
	if w.msg.Applied.Less(p.sent) && w.at.Sub(p.lacks) > repeatEvery/2 {
		p.sent, p.applied = w.msg.Applied, w.msg.Applied // it has had time enough: an update was lost
	}
	m.publishTo(who, p)
	m.leases.Granted(who, m.at, m.state.Revision().Index, w.at.Add(m.counted(ttl)))
	m.send(who, &protocol.LeaseAck{Term: m.term, Seq: w.msg.Seq, SentAt: w.msg.SentAt, Revision: m.state.Revision(),
		TTL: ttl, Active: m.state.Version(), Backup: m.backUp(who, p), Voters: namedLeaseVoters(m.state),
		Count: m.state.ConfirmedCount(who, reg)})
}

// expireLeases deregisters members whose lease has expired, silent ones that never renewed included. Raft applies
// entries in batches, so it proposes only what one step can publish, and goes on as soon as that has committed.
func (m *Machine) expireLeases() {
	m.overdue = false
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		p := m.peers[who]
		if p == nil || p.dropping || m.at <= m.leases.Expiry(who, m.ttl()) {
			continue
		}
		if m.overdue = m.expiring >= expiringTogether; m.overdue {
			return
		}
		level := Warn
		if m.seen[who].status == MemberLeft { // it said goodbye, and could not wait for the end of its lease
			level = Info
		}
		m.note(Note{
			Kind:  NoteLeaseLapsed,
			Level: level,
			Node:  who.Node,
			Text:  fmt.Sprintf("the lease of %s has expired: its shards get new owners", nodeText(who)),
		})
		m.schedulers.LeaseExpired(who, m.at)
		m.deregister(who, nil, protocol.CauseLapsed)
	}
}

// A new leader waits for the longest lease that may still run. After the TTL was lowered, and leases under the
// longer one have expired, it would wait in vain, so the leader puts into the log that they have.

// trackLongerTTL notes until when a lease under a longer TTL than the present one may run, after each entry that may
// lead to one. A renewal that an entry acknowledges came in before, so the lease counts from no later than now.
func (m *Machine) trackLongerTTL(e *protocol.Entry) {
	switch e.Kind {
	case protocol.KindConfigure:
		m.settled = max(m.settled, m.at.Add(m.counted(m.state.LongestTTL())))
	case protocol.KindGrantLeases:
		if e.GrantLeases.TTL > m.state.Settings().LeaseTTL {
			m.settled = max(m.settled, m.at.Add(m.counted(e.GrantLeases.TTL)))
		}
	}
}

func (m *Machine) settleTTL() {
	longest := m.state.LongestTTL()
	if m.shortening || longest <= m.state.Settings().LeaseTTL || m.at <= m.settled && !m.cfg.Off.SettleTTL {
		return
	}
	m.shortening = true
	body := &protocol.SettleTTL{Longest: m.state.Settings().LeaseTTL, Was: longest}
	m.propose(&protocol.Entry{Kind: protocol.KindSettleTTL, SettleTTL: body}, func(Result) { m.shortening = false })
}
