package coordinator

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// After a restore or the loss of a volume, callers may hold versions and stamps of writes that no longer exist.
// Nothing records the highest of those, so new ones start from the time of the loss. The time is in the shard map, so
// an owner knows it no later than its grant.

// LostAt returns protocol.TypeDelta.LostAt of a type.
func (s *State) LostAt(name sharding.TypeName) uint64 {
	if t := s.typeAt(name); t != nil {
		return t.lostAt
	}
	return 0
}

// noteLoss records that a type may have lost writes, now or else just after a given time.
func (s *State) noteLoss(t *typeState, after uint64) {
	if s.version >= protocol.VersionOfStateLoss {
		t.lostAt, t.changed = max(t.lostAt, after+1, uint64(max(s.now, 0))), s.index
		s.mapChanged()
	}
}

// resyncFeeds raises the stamps of a restored type's feeds. They may have been defined long before the restore.
func (s *State) resyncFeeds(t *typeState) {
	for _, p := range t.projections.All {
		if s.version >= protocol.VersionOfStateLoss && p.IsFeed() && !p.Removed() {
			s.applySetProjection(&protocol.SetProjection{Type: t.name, Key: p.Key, Resync: true}, s.now)
		}
	}
}
