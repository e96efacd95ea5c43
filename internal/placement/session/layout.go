package session

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// doubled reports whether an update shows that a type has grown by resharding, and was not dropped and created again.
func (t *typeMap) doubled(d protocol.TypeDelta) bool {
	return layout.Reaches(d.Initial, t.numShards) && layout.Reaches(t.numShards, d.NumShards)
}

func (t *typeMap) grow(count uint32) {
	old := t.records
	t.numShards, t.records = count, newPages(count)
	for i, page := range old.pages {
		copy(t.records.pages[i], page)
	}
}

// followLayout runs after the records of an update have been applied. It reports whether the layout has changed.
func (t *typeMap) followLayout(d protocol.TypeDelta) bool {
	if d.Initial == d.NumShards || !layout.Reaches(d.Initial, d.NumShards) {
		return false
	}
	switches := func(r protocol.ShardRecord) bool {
		if r.Split >= protocol.SplitSwitched {
			return t.layout.IsAlias(r.Shard)
		}
		return d.Doubling && uint32(r.Shard) >= d.NumShards/2 && !t.layout.IsAlias(r.Shard) // the switch was undone
	}
	if t.layout != nil && t.layout.Count() == d.NumShards && !slices.ContainsFunc(d.Shards, switches) &&
		(d.Doubling || !t.layout.HasAliases()) {
		return false
	}
	t.layout = layout.NewLayout(d.Initial, d.NumShards, d.KeySeparator, func(id sharding.ShardID) bool {
		return d.Doubling && t.records.at(uint32(id)).Split < protocol.SplitSwitched
	})
	return true
}

// Layout returns the layout of a type that has been doubled, and nil for any other.
func (s *Session) Layout(t sharding.TypeName) *layout.Layout {
	if m := s.types[t]; m != nil {
		return m.layout
	}
	return nil
}

// Routes is Snapshot for callers that send by shard number: each alias has the record of its parent.
func (s *Session) Routes(t sharding.TypeName) Records {
	layout, routes := s.Layout(t), s.Snapshot(t)
	if layout == nil || !layout.HasAliases() {
		return routes
	}
	view := pages{pages: routes, lent: slices.Repeat([]bool{true}, len(routes))}
	for id := layout.Count() / 2; id < layout.Count(); id++ {
		if parent := layout.Serving(sharding.ShardID(id)); uint32(parent) != id {
			r := *view.at(uint32(parent))
			r.Shard = sharding.ShardID(id)
			view.set(id, r)
		}
	}
	return view.pages
}
