package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// The coordinator stores the definitions of indexes and feeds, and publishes them with the map. Owners act on them.

// maxProjections bounds the keys that a type remembers. Beyond it, the one that was removed first is forgotten.
const maxProjections = 64

// CheckProjection returns no type if the change is refused, or changes nothing.
func (s *State) CheckProjection(c *protocol.SetProjection) (*Type, Result) {
	if s.version < protocol.VersionOfProjections {
		return nil, refuse(CodeConflict, "indexes and feeds need cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfProjections, s.version)
	}
	t, r := s.FindType(c.Type)
	if t == nil {
		return nil, r
	}
	was, isFeed := t.projections.Find(c.Key), protocol.Projection{Key: c.Key}.IsFeed()
	others, limit, kind := 0, protocol.MaxIndexes, "indexes"
	if isFeed {
		limit, kind = protocol.MaxFeeds, "feeds"
	}
	for _, p := range t.projections.All {
		if p.Spec != "" && p.Key != c.Key && p.IsFeed() == isFeed {
			others++
		}
	}
	switch {
	case c.Resync && was.Spec == "":
		return nil, refuse(CodeConflict, "type %s has no %s: see drover cluster set", c.Type, c.Key)
	case c.FromFile && was.Key != "", !c.Resync && was.Spec == c.Spec:
		return nil, Result{}
	case c.Spec != "" && others >= limit:
		return nil, refuse(CodeConflict, "type %s has %d %s, which is the limit: remove one first",
			c.Type, limit, kind)
	}
	return t, Result{}
}

func (s *State) applySetProjection(c *protocol.SetProjection, now int64) Result {
	t, r := s.CheckProjection(c)
	if t == nil {
		return r
	}
	p := t.projections.Find(c.Key)
	p.Key, p.Since = c.Key, max(t.projections.Revision+1, t.lostAt, uint64(max(now, 0)))
	if p.Spec == "" || !p.IsFeed() { // a changed feed keeps its undelivered deletions
		p.Number = p.Since
	}
	if !c.Resync {
		p.Spec = c.Spec
	}
	if c.FromFile {
		p.Filed = c.Spec
	}
	all := slices.Clone(t.projections.All)
	all = slices.DeleteFunc(all, func(x protocol.Projection) bool { return x.Key == c.Key })
	removed := slices.IndexFunc(all, protocol.Projection.Removed)
	if removed >= 0 && len(all) >= maxProjections {
		all = slices.Delete(all, removed, removed+1)
	}
	t.projections = protocol.Projections{Cluster: s.clusterID, Revision: p.Since, All: append(all, p)}
	t.changed = s.index
	s.mapChanged()
	return Result{}
}
