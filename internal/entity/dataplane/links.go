package dataplane

import (
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A region sends messages only on open streams. It assumes that a member is reachable until it is told otherwise, so
// its shell tells it, for each new member, whether there is a stream. A message without one is buffered until PeerUp,
// the shard's next owner, or its deadline.

// PeerClosed says that the data stream from a peer has ended.
func (p *Plane) PeerClosed(m sharding.Member) {
	p.streamBroke(stream{peer: m, inbound: true})
	p.toAll(region.PeerClosed{Peer: m})
}

// PeerOpened says that a data stream from a peer is open.
func (p *Plane) PeerOpened(m sharding.Member) { p.streamOpened(stream{peer: m, inbound: true}) }

// PeerDown says that the data stream to a peer has ended, or that none has come about.
func (p *Plane) PeerDown(m sharding.Member) {
	p.linkMu.Lock()
	defer p.linkMu.Unlock()
	if p.isLinked(m) {
		p.streamBroke(stream{peer: m})
	}
	p.link(m, false)
	p.toAll(region.PeerDown{Peer: m})
}

// PeerUp says that a data stream to a peer is open.
func (p *Plane) PeerUp(m sharding.Member) {
	p.linkMu.Lock()
	defer p.linkMu.Unlock()
	p.streamOpened(stream{peer: m})
	p.link(m, true)
	p.toAll(region.PeerUp{Peer: m})
}

func (p *Plane) link(m sharding.Member, open bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if open {
		p.linked[m] = true
	} else {
		delete(p.linked, m)
	}
}

func (p *Plane) isLinked(m sharding.Member) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.linked[m]
}

// introduce tells the region, before the event that names a member for the first time, that there is no stream to it.
// PeerUp comes behind, if one has come about since: p.linked is changed before the event is put into the inbox.
func (s *shell) introduce(ev region.Event) []region.Command {
	var m sharding.Member
	switch ev := ev.(type) {
	case session.MemberGone:
		delete(s.introduced, ev.Member)
		return nil
	case session.MemberCame:
		delete(s.introduced, ev.Member) // the region may have forgotten it since
		m = ev.Member
	case session.Ordered:
		if located, ok := ev.Directive.(*protocol.ShardHome); ok { // it may be ahead of the map
			m = located.Shard.Owner
		}
	}
	if m.IsZero() || m == s.p.cfg.Session.Self || s.introduced[m] {
		return nil
	}
	s.introduced[m] = true
	if s.p.isLinked(m) {
		return nil
	}
	return s.region.Step(s.p.cfg.Now(), region.PeerDown{Peer: m})
}
