package projection

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/internal/protocol"
)

// Definition is an index or a feed of a type.
type Definition struct {
	definition.Definition
	Number uint64 // in the keys of its rows
	Since  uint64 // identifies its build; a resync raises it
}

// Set has the definitions of a type. It is immutable.
type Set struct {
	Indexes, Feeds []*Definition
	Logged         protocol.Projections
}

// NewSet parses logged definitions.
func NewSet(logged protocol.Projections) (*Set, error) {
	s := &Set{Logged: logged}
	for _, p := range logged.All {
		if p.Spec == "" {
			continue
		}
		parsed, err := definition.Parse(p.Key, p.Spec)
		if err != nil {
			return nil, fmt.Errorf("the definition of %s cannot be read: %w", p.Key, err)
		}
		d := &Definition{Definition: parsed, Number: p.Number, Since: p.Since}
		if d.Index != nil {
			s.Indexes = append(s.Indexes, d)
		} else {
			s.Feeds = append(s.Feeds, d)
		}
	}
	return s, nil
}

// Empty reports whether there is no index or feed.
func (s *Set) Empty() bool { return len(s.Indexes)+len(s.Feeds) == 0 }

func (s *Set) all() []*Definition { return slices.Concat(s.Indexes, s.Feeds) }

// numbered returns the definition with a number, or nil.
func (s *Set) numbered(number uint64) *Definition {
	for _, d := range s.all() {
		if d.Number == number {
			return d
		}
	}
	return nil
}

// supersedes reports whether the cluster's definitions replace a shard's. A database may be from another cluster.
func (s *Set) supersedes(stored *Set) bool {
	a, b := s.Logged, stored.Logged
	return a.Revision > b.Revision || b.Revision != 0 && !a.Cluster.IsZero() && a.Cluster != b.Cluster
}
