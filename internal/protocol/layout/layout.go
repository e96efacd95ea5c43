// Package layout says which shard serves each entity of a type, before, during and after a split.
// docs/internals/resharding.md describes the protocol.
package layout

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
)

// MaxInheritedWait bounds the time for which a child stays in place to handle the tells sent to its parent.
const MaxInheritedWait = time.Minute

// Layout says which shard serves each entity of a type. It is immutable.
type Layout struct {
	initial, count uint32
	separator      string   // ends the shard key of an ID; empty: the whole ID is the key
	aliases        []uint64 // a bit for each shard; nil if there is no alias
}

// NewLayout returns the layout of a type that was created with initial shards and now has count. isAlias is called
// for the children of the last doubling. It is nil if none of them is an alias.
func NewLayout(initial, count uint32, separator string, isAlias func(sharding.ShardID) bool) *Layout {
	l := &Layout{initial: initial, count: count, separator: separator}
	for i := max(count/2, initial); isAlias != nil && i < count; i++ {
		if isAlias(sharding.ShardID(i)) {
			if l.aliases == nil {
				l.aliases = make([]uint64, (count+63)/64)
			}
			l.aliases[i/64] |= 1 << (i % 64)
		}
	}
	return l
}

// Initial is the number of shards that the type was created with. All higher shards are children.
func (l *Layout) Initial() uint32 { return l.initial }

// Count is the number of shards, including aliases.
func (l *Layout) Count() uint32 { return l.count }

// KeySeparator is that of the type, or empty.
func (l *Layout) KeySeparator() string { return l.separator }

// Doubled reports whether the type has children.
func (l *Layout) Doubled() bool { return l.count != l.initial }

// HasAliases reports whether some children have not switched yet.
func (l *Layout) HasAliases() bool { return l.aliases != nil }

// IsAlias reports whether a shard serves no entities yet. That includes the shards of later doublings.
func (l *Layout) IsAlias(s sharding.ShardID) bool {
	return uint32(s) >= l.count || l.aliases != nil && l.aliases[s/64]>>(s%64)&1 != 0
}

// Serving returns the parent of an alias, and any other shard itself.
func (l *Layout) Serving(s sharding.ShardID) sharding.ShardID {
	if l.aliases != nil && uint32(s) < l.count && l.IsAlias(s) {
		return s - sharding.ShardID(l.count/2)
	}
	return s
}

// Final returns the shard of an entity once no alias is left.
func (l *Layout) Final(id string) sharding.ShardID {
	return sharding.ShardOfEntity(id, l.separator, l.count)
}

// ShardOf returns the shard that serves an entity.
func (l *Layout) ShardOf(id string) sharding.ShardID { return l.Serving(l.Final(id)) }

// CountOf returns the number of shards of which a shard serves one share: half of Count until its split switches.
func (l *Layout) CountOf(s sharding.ShardID) uint32 {
	if half := l.count / 2; l.aliases != nil && uint32(s) < half && l.IsAlias(s+sharding.ShardID(half)) {
		return half
	}
	return l.count
}

// Serves reports whether an entity that a shard has or had is still served by it.
func (l *Layout) Serves(s sharding.ShardID, id string) bool {
	return !l.Doubled() || l.ShardOf(id) == s
}

// Child is a shard that a split creates.
type Child struct {
	ID    sharding.ShardID
	Count uint32 // the type's number of shards after the doubling that has added it
	// KeySeparator is that of the type.
	KeySeparator string
}

// Child describes a shard that is not below the type's initial count. It may be one of a later doubling.
func (l *Layout) Child(s sharding.ShardID) Child {
	return Child{ID: s, Count: CountWith(l.initial, s), KeySeparator: l.separator}
}

// CountWith returns the number of shards after the doubling that adds a shard.
func CountWith(initial uint32, child sharding.ShardID) uint32 {
	count := 2 * initial
	for count <= uint32(child) {
		count *= 2
	}
	return count
}

// ParentOf returns the shard from which a shard is split that is not below the type's initial count.
func ParentOf(initial uint32, child sharding.ShardID) sharding.ShardID {
	return child - sharding.ShardID(CountWith(initial, child)/2)
}

// Parent returns the shard that the child is split from.
func (c Child) Parent() sharding.ShardID { return c.ID - sharding.ShardID(c.Count/2) }

// Takes reports whether an entity departs to the child. It may have gone on to a descendant since.
func (c Child) Takes(id string) bool {
	return sharding.ShardOfEntity(id, c.KeySeparator, c.Count) == c.ID
}

// Reaches reports whether doubling leads from one number of shards to another, or the two are equal.
func Reaches(from, to uint32) bool {
	return from > 0 && to >= from && to%from == 0 && to/from&(to/from-1) == 0
}

// OtherSeparator tells an operator that a node's file has another key separator than its type.
func OtherSeparator(t sharding.TypeName, inCluster, inFile string) string {
	return fmt.Sprintf("type %s has key_separator = %q in this cluster and %.20q in this node's file: set "+
		"key_separator = %[2]q; to change it, restore a backup into a new cluster or into the type after dropping it",
		t, inCluster, inFile)
}
