package replication

import "github.com/droverhq/drover/sharding"

// Unapplied returns the records of an opened shard that the rows on this node's disk may lack. Applied in order to the
// present rows or to later ones, they give the state at the end of the log. That has every acknowledged write, also
// those of a former owner, which this one cannot commit while it is blocked.
//
// ok is false until the disk has the start of this owner's term, and if another replica is known to be ahead.
func (m *Machine) Unapplied(p Place, e sharding.Epoch) (records []Record, ok bool) {
	s := m.openShard(p, e)
	if s == nil || s.owner.durable < s.owner.first || s.owner.ahead != nil {
		return nil, false
	}
	return s.span(max(s.base.At, s.owner.readable), s.end()), true
}
