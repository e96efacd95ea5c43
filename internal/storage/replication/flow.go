package replication

import "github.com/droverhq/drover/sharding"

// The shards that replicate to one store share a connection, whose queue drops what exceeds 16 MiB. So they also share
// a window, and wait for it in turn. The connection keeps the order of Appends. So a replica is not silent while the
// store still acknowledges the Appends of other shards that are ahead of its own, in the window or in the queue.
//
// Appends are numbered per store, and an acknowledgement repeats the number. An unacknowledged Append is lost if a
// later one has arrived, and only then are its records resent. Until then a timeout sends an Append without records,
// whose acknowledgement settles the question. Resending a whole window to a slow store would slow it further. A
// peer that waits for the window sends one too, since replicas that never answer may be all that is in flight.

// storeWindow bounds the unacknowledged bytes of all shards for one store. A larger record goes alone.
const storeWindow = 12 << 20

// flow is the traffic of in-sync replicas to one store.
type flow struct {
	inFlight int64            // the sum of peer.inFlight
	acked    sharding.Instant // when an acknowledgement last showed progress
	waiting  []waiter         // the peers that wait for the window, in order
	sent     uint64           // the number of the latest Append
	arrived  uint64           // that of the latest Append which the store has acknowledged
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

// updateInFlight recomputes a peer's share of the window.
func (m *Machine) updateInFlight(s *shard, p *peer) {
	var bytes int64
	if p.stage >= Counted && p.failure == "" && p.sent != p.acked {
		bytes = s.bytes(p.acked, p.sent)
	}
	m.flowOf(p).inFlight += bytes - p.inFlight
	p.inFlight = bytes
}

func (f *flow) fits(bytes int64) bool { return f.inFlight == 0 || f.inFlight+bytes <= storeWindow }

// admit reports whether a message may be sent now. If not, it queues the peer for the window.
func (m *Machine) admit(s *shard, p *peer, to Position) bool {
	m.updateInFlight(s, p)
	f := p.flow
	if p.stage < Counted || len(f.waiting) == 0 && f.fits(s.bytes(p.sent, to)) {
		return true
	}
	if !p.waitsForWindow {
		p.waitsForWindow, f.waiting = true, append(f.waiting, waiter{s, p})
	}
	return false
}

// unordered is the number of Appends to a joiner. They use another connection, and prove nothing about the others.
const unordered = 1

// nextNumber allocates the number of the next Append. It must be called before peer.sent is advanced.
func (m *Machine) nextNumber(p *peer, hasRecords bool) uint64 {
	if p.stage < Counted {
		p.oldest, p.newest = 0, 0
		return unordered
	}
	f := m.flowOf(p)
	f.sent = max(f.sent, unordered) + 1
	if hasRecords {
		p.newest = f.sent
		if p.sent == p.acked {
			p.oldest = f.sent
		}
	}
	return f.sent
}

// noteArrival records an acknowledgement in the flow. It must be called before peer.acked is advanced.
func (m *Machine) noteArrival(p *peer, ack *Message) {
	f := m.flowOf(p)
	if number := min(ack.Number, f.sent); number > f.arrived || p.stage >= Counted && ack.Mark.At > p.acked {
		f.arrived, f.acked = max(f.arrived, number), m.now
	}
}

// isQueued reports whether a peer's oldest unacknowledged Append may still be on its way.
func (p *peer) isQueued() bool { return p.sent > p.acked && p.oldest > 0 && p.oldest > p.flow.arrived }

// resend sends the unacknowledged records again. If they may still be in flight, it only asks for an acknowledgement,
// but a term's first record is always resent.
func (m *Machine) resend(s *shard, p *peer) {
	if p.isQueued() && p.acked >= s.owner.first {
		m.sendEmpty(s, p)
		return
	}
	p.sent, p.resentAt = p.acked, m.now
	m.sendPending(s, p)
}

// sendEmpty asks for an acknowledgement, at most once per timeout.
func (m *Machine) sendEmpty(s *shard, p *peer) {
	if m.now.Sub(p.emptySentAt) >= m.retryInterval() {
		p.emptySentAt = m.now
		m.sendAppend(s, p, p.acked, p.acked)
	}
}

// pauseTimeout extends the timeout of a peer that is queued behind other shards, for as long as its store acknowledges
// those. The silence that led to a resend still counts.
func (p *peer) pauseTimeout() {
	if !p.isQueued() && !p.isHeldBack() {
		return
	}
	if waited := p.flow.acked.Sub(max(p.since, p.resentAt)); waited > 0 {
		p.since, p.resentAt = p.since.Add(waited), p.flow.acked
	}
}

// isHeldBack reports whether a peer waits for the window with nothing in flight, and so with nothing to resend.
func (p *peer) isHeldBack() bool { return p.waitsForWindow && p.sent == p.acked }

// drain sends one message for each waiting peer in turn, while the window has room.
func (m *Machine) drain(f *flow) {
	for len(f.waiting) > 0 {
		s, p := f.waiting[0].shard, f.waiting[0].peer
		if m.hasBegun(s) && s.owner.hasPeer(p) && s.canSend(p) {
			to := s.nextAppendEnd(p)
			if !f.fits(s.bytes(p.sent, to)) {
				return
			}
			p.pauseTimeout()
			m.sendRecords(s, p, to)
			m.updateInFlight(s, p)
			if s.canSend(p) {
				f.waiting = append(f.waiting[1:], waiter{s, p})
				continue
			}
		}
		p.waitsForWindow, f.waiting = false, f.waiting[1:]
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
			p.inFlight = 0
			if s.owner.begun {
				m.updateInFlight(s, p)
			}
		}
	}
	for _, f := range m.allFlows {
		m.drain(f)
	}
}
