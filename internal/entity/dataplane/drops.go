package dataplane

import (
	"slices"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
)

// Drops returns the tombstones of dropped types in this node's map. The caller must not change them.
func (p *Plane) Drops() []protocol.Drop {
	if drops := p.drops.Load(); drops != nil {
		return *drops
	}
	return nil
}

// followDrops closes the proxies that this node has opened on demand for types that are now dropped, since a new type
// of the same name may have another number of shards or key separator. It runs on the session's goroutine.
func (p *Plane) followDrops() {
	drops := p.session.Drops()
	p.drops.Store(&drops)
	for _, d := range drops {
		s := p.shell(d.Type)
		if s == nil || s.fits(p.session) {
			continue
		}
		if !slices.ContainsFunc(p.cfg.Session.Regions, func(g protocol.RegionInfo) bool { return g.Type == d.Type }) {
			p.closeProxy(s)
		}
	}
}

// fits reports whether the region can follow the type that the map has under its name.
func (s *shell) fits(shardMap *session.Session) bool {
	if s.keySeparator() != shardMap.KeySeparator(s.typ) {
		return false
	}
	if shards := shardMap.Layout(s.typ); shards != nil {
		return layout.Reaches(shards.Initial(), s.numShards()) && s.numShards() <= shards.Count()
	}
	return !s.layout.Load().Doubled() && s.numShards() == shardMap.NumShards(s.typ)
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
