package replication

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// After a start, a replica does not know whether its disk has everything, and on an idle shard it would never find
// out. So a standby sends Sync, which the owner answers with an Append, and an owner with a minimum writes its first
// record at once. A corrupt standby sends Sync too, in order to refuse the answer. These shards wait in a queue, so
// that a node with many of them does not flood its peers.

// confirmsPerTick bounds the shards that one tick takes from the queue.
const confirmsPerTick = 64

// confirmation is a shard in that queue.
type confirmation struct {
	shard *shard
	due   sharding.Instant
}

func (m *Machine) needsConfirmation(s *shard) bool {
	switch c := s.replicas; {
	case c.Min == 0 || !c.Has(m.cfg.Store) || s.mapOwner.IsZero():
		return false
	case s.owner != nil:
		return c.Min > 1 && !s.confirmed && !s.owner.begun
	}
	return !s.confirmed || s.head.Corrupt
}

func (m *Machine) queueConfirmation(s *shard) {
	if !s.queued && m.needsConfirmation(s) {
		s.queued, m.confirmations = true, append(m.confirmations, confirmation{shard: s})
	}
}

// sendConfirmations takes the due shards from the queue. It begins an owner's term, and sends a follower's Sync.
func (m *Machine) sendConfirmations() {
	for n := 0; m.loaded && n < confirmsPerTick && len(m.confirmations) > 0 && m.confirmations[0].due <= m.now; n++ {
		s := m.confirmations[0].shard
		m.confirmations, s.queued = m.confirmations[1:], false
		switch {
		case !m.needsConfirmation(s):
		case s.owner != nil:
			m.beginTerm(s)
		default:
			if s.mapOwner != m.cfg.Self {
				m.emit(Send{To: s.mapOwner, Message: &Message{Kind: Sync, Place: s.place}})
			}
			s.queued, m.confirmations = true, append(m.confirmations, confirmation{s, m.now.Add(m.cfg.Timeout / 2)})
		}
	}
}

// handleSyncOrReady handles the two messages from followers that belong to no term.
func (m *Machine) handleSyncOrReady(s *shard, ev Received) {
	o := s.owner
	i := slices.IndexFunc(o.peers, func(p *peer) bool { return m.members[p.store] == ev.From && p.stage == InSet })
	switch {
	case i < 0:
	case ev.Message.Kind == Ready:
		o.peers[i].readyAt = m.now
		m.watch(s)
	case m.loaded && !o.begun:
		m.beginTerm(s)
	case m.loaded && o.peers[i].sent >= o.first: // otherwise the first record is the answer
		m.sendRecords(s, o.peers[i], o.peers[i].sent)
	}
}

// Recovering returns the number of this store's replicas whose shards have an owner, and that are not yet known to be
// in sync.
func (m *Machine) Recovering() (n int) {
	for _, s := range m.all {
		switch c, own := s.replicas, m.cfg.Store; {
		case c == nil || c.Min == 0 || s.mapOwner.IsZero():
		case s.owner != nil:
			if m.mustCompare(s) {
				n++
			}
		case c.Has(own):
			if !s.confirmed {
				n++
			}
		case slices.Contains(c.Former, own), c.IsStandby(own) && len(c.Set) <= len(c.Standbys()): // else it only moves
			n++
		}
	}
	return n
}
