package dataplane

import (
	"slices"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A stream whose packets are dropped breaks only after many seconds, and the shards at its other end stay where they
// are if this node is the unhealthy one. Callers would wait for their whole timeout. So a partitioned node treats the
// streams to silent peers as broken: its regions refuse asks for their shards, and asks in flight end.

// SetUnreachable lists the peers that this node cannot reach while it has a partition condition. It follows each round
// of probes.
func (p *Plane) SetUnreachable(peers []sharding.Member) {
	p.linkMu.Lock()
	defer p.linkMu.Unlock()
	for _, m := range p.unreachable {
		switch {
		case slices.Contains(peers, m):
		case p.isLinked(m):
			p.toAll(region.PeerUp{Peer: m})
		default:
			p.toAll(region.PeerDown{Peer: m})
		}
	}
	p.unreachable = peers
	for _, m := range peers {
		p.toAll(region.PeerUnreachable{Peer: m})
		p.asks.LoseIf(func(w destination) bool { return w.to == m }, protocol.Reply{
			Status: protocol.StatusUnknown, Payload: []byte("this node cannot reach node " + m.Node),
		})
	}
}

// CutOff reports whether this node cannot reach some of its peers, or has heard from no leader for longer than a
// lease. Another node may then serve what this one cannot.
func (p *Plane) CutOff() bool {
	a := p.Authority()
	p.linkMu.Lock()
	defer p.linkMu.Unlock()
	return len(p.unreachable) > 0 || a.Heard > 0 && p.cfg.Now() > a.Heard.Add(a.Timeout)
}
