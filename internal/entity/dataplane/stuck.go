package dataplane

import "github.com/droverhq/drover/sharding"

// StuckWork counts the work that keeps failing in this node's shards of a type, and the entities that have it.
func (p *Plane) StuckWork(t sharding.TypeName) (work, entities int) {
	if s := p.shell(t); s != nil && s.runtime != nil {
		return s.runtime.StuckWork()
	}
	return 0, 0
}

// StuckEntities returns the first ids above after, in order, of those entities.
func (p *Plane) StuckEntities(t sharding.TypeName, after string, limit int) []string {
	if s := p.shell(t); s != nil && s.runtime != nil {
		return s.runtime.StuckEntities(after, limit)
	}
	return nil
}
