package copies

import "github.com/droverhq/drover/sharding"

// The shards that replicate to one store share a connection, whose queue drops what exceeds 16 MiB. So they also share
// a window, and wait for it in turn. A shard that waits is not silent as long as the store acknowledges others.

// storeWindow bounds the unacknowledged bytes of all shards for one store. A larger record goes alone.
const storeWindow = 12 << 20

// flow is the traffic of in-sync replicas to one store.
type flow struct {
	inFlight int64
	acked    sharding.Instant // the latest acknowledgement of any shard
	waiting  []waiter
}

type waiter struct {
	shard *shard
	peer  *peer
}

func (m *Machine) flowOf(p *peer) *flow {
	if p.flow == nil {
		if m.flows[p.store] == nil {
			m.flows[p.store] = &flow{}
			m.allFlows = append(m.allFlows, m.flows[p.store])
		}
		p.flow = m.flows[p.store]
	}
	return p.flow
}

// account updates a peer's share of the window.
func (m *Machine) account(s *shard, p *peer) {
	var bytes int64
	if p.stage >= Counted && p.failed == "" {
		bytes = s.bytes(p.acked, p.sent)
	}
	m.flowOf(p).inFlight += bytes - p.inFlight
	p.inFlight = bytes
}

func (f *flow) fits(bytes int64) bool { return f.inFlight == 0 || f.inFlight+bytes <= storeWindow }

// admit reports whether a message may be sent now. Otherwise the peer waits for its turn.
func (m *Machine) admit(s *shard, p *peer, to Position) bool {
	m.account(s, p)
	f := p.flow
	if p.stage < Counted || len(f.waiting) == 0 && f.fits(s.bytes(p.sent, to)) {
		return true
	}
	if !p.waits {
		p.waits, f.waiting = true, append(f.waiting, waiter{s, p})
	}
	return false
}

// excuse stops the clock of a peer that has nothing to acknowledge only because it waits for the window, for as long
// as its store acknowledges others. The silence that led to a resend still counts.
func (p *peer) excuse() {
	if !p.isHeldBack() {
		return
	}
	if waited := p.flow.acked.Sub(max(p.since, p.repeated)); waited > 0 {
		p.since, p.repeated = p.since.Add(waited), p.flow.acked
	}
}

// isHeldBack reports whether a peer waits for the window with nothing in flight, and so with nothing to resend.
func (p *peer) isHeldBack() bool { return p.waits && p.sent == p.acked }

// drain sends one message for each waiting peer in turn, while the window has room.
func (m *Machine) drain(f *flow) {
	for len(f.waiting) > 0 {
		s, p := f.waiting[0].shard, f.waiting[0].peer
		if m.hasBegun(s) && s.owner.hasPeer(p) && s.canSend(p) {
			to := s.nextMessage(p)
			if !f.fits(s.bytes(p.sent, to)) {
				return
			}
			p.excuse()
			m.sendRecords(s, p, to)
			if m.account(s, p); s.canSend(p) {
				f.waiting = append(f.waiting[1:], waiter{s, p})
				continue
			}
		}
		p.waits, f.waiting = false, f.waiting[1:]
	}
}

// recountFlows releases the shares of peers that are gone. Every shard with records in flight is watched.
func (m *Machine) recountFlows() {
	for _, f := range m.allFlows {
		f.inFlight = 0
	}
	for _, s := range m.watched {
		if s.owner == nil {
			continue
		}
		for _, p := range s.owner.peers {
			if p.inFlight = 0; s.owner.begun {
				m.account(s, p)
			}
		}
	}
	for _, f := range m.allFlows {
		m.drain(f)
	}
}
