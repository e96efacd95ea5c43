package dataplane

import (
	"slices"

	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

// Drops returns the tombstones of dropped types in this node's map. The caller must not change them.
func (p *Plane) Drops() []protocol.Drop {
	if drops := p.drops.Load(); drops != nil {
		return *drops
	}
	return nil
}

// followDrops closes the proxies that this node has opened on demand for types that are now dropped, since a new type
// of the same name may have another number of shards. It runs on the session's goroutine.
func (p *Plane) followDrops() {
	drops := p.session.Drops()
	p.drops.Store(&drops)
	for _, d := range drops {
		s := p.shell(d.Type)
		if s == nil || s.numShards == p.session.NumShards(d.Type) {
			continue
		}
		if !slices.ContainsFunc(p.cfg.Session.Regions, func(g protocol.RegionInfo) bool { return g.Type == d.Type }) {
			p.closeProxy(s)
		}
	}
}

func (p *Plane) closeProxy(s *shell) {
	p.session.Unfollow(s.typ)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.regions, s.typ)
	p.byType.Store(newByType(p.regions))
	s.inbox.Put(regionItem{event: region.Forsaken{}}) // fails the messages that wait
	s.inbox.Close()
}
