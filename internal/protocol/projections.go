package protocol

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// VersionOfProjections is the cluster version from which types have indexes and feeds.
const VersionOfProjections = 10

// KindSetProjection is the entry that changes an index or a feed.
const KindSetProjection Kind = 77

// The limits of a type.
const (
	MaxIndexes = 8
	MaxFeeds   = 4
)

// Projections are the indexes and feeds of a type.
type Projections struct {
	Cluster  sharding.Incarnation `cbor:"0,keyasint,omitzero"`
	Revision uint64               `cbor:"1,keyasint,omitempty"` // the time of the last change in ms; it always grows
	All      []Projection         `cbor:"2,keyasint,omitempty"` // in the order of their last changes
}

// Projection is an index or a feed.
type Projection struct {
	Key    string `cbor:"0,keyasint"`           // indexes.NAME or feeds.NAME
	Spec   string `cbor:"1,keyasint,omitempty"` // empty: it was removed, and no file brings it back
	Number uint64 `cbor:"2,keyasint,omitempty"` // the revision from which its rows are valid
	Since  uint64 `cbor:"3,keyasint,omitempty"` // that of its last change or resync
	Filed  string `cbor:"4,keyasint,omitempty"` // the Spec that a node's file has given it
}

// IsFeed reports whether it is a feed.
func (p Projection) IsFeed() bool { return strings.HasPrefix(p.Key, "feeds.") }

// Removed reports whether it has no definition.
func (p Projection) Removed() bool { return p.Spec == "" }

// Find returns the projection with a key, or the zero value.
func (p Projections) Find(key string) Projection {
	if i := slices.IndexFunc(p.All, func(x Projection) bool { return x.Key == key }); i >= 0 {
		return p.All[i]
	}
	return Projection{}
}

// SetProjection defines or removes an index or a feed. Its proposer has checked Spec.
type SetProjection struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Key  string            `cbor:"1,keyasint"`
	Spec string            `cbor:"2,keyasint,omitempty"`
	// FromFile makes it apply only if the key has never been set.
	FromFile bool `cbor:"3,keyasint,omitempty"`
	// Resync keeps the definition, and delivers all entities again.
	Resync bool `cbor:"4,keyasint,omitempty"`
}

// Describe returns the change as a clause.
func (c *SetProjection) Describe() string {
	switch {
	case c.Resync:
		return fmt.Sprintf("%s of %s delivers all entities again", c.Key, c.Type)
	case c.Spec == "":
		return fmt.Sprintf("%s of %s is removed", c.Key, c.Type)
	}
	return fmt.Sprintf("%s of %s is %s", c.Key, c.Type, c.Spec)
}
