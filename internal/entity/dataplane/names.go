package dataplane

import "github.com/droverhq/drover/sharding"

// IsNamed reports whether this node's map has a type whose shards have names.
func (p *Plane) IsNamed(t sharding.TypeName) (named bool) {
	if p.IsWorkerType(t) {
		p.call(func() { named = p.session.IsNamed(t) })
	}
	return named
}
