package dataplane

import "github.com/droverhq/drover/sharding"

// losses has protocol.TypeDelta.LostAt of the types that have one, as of a revision of the map. It is immutable.
type losses struct {
	revision sharding.Revision
	at       map[sharding.TypeName]uint64
}

// followLosses runs on the session's goroutine.
func (p *Plane) followLosses() {
	if l := p.losses.Load(); l != nil && l.revision == p.session.Revision() {
		return
	}
	next := &losses{p.session.Revision(), map[sharding.TypeName]uint64{}}
	for _, t := range p.session.Types() {
		if at := p.session.LostAt(t); at != 0 {
			next.at[t] = at
		}
	}
	p.losses.Store(next)
}

func (p *Plane) lostAt(t sharding.TypeName) uint64 {
	if l := p.losses.Load(); l != nil {
		return l.at[t]
	}
	return 0
}
