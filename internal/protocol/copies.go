package protocol

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Copies says which stores have the state of a shard, and which are to get it. A shard whose state has never been in
// more than one store has none. Many share a value, so nobody changes one.
type Copies struct {
	// Set has the stores that may own the shard, the owner's among them. Each has all that was acknowledged.
	Set []sharding.Incarnation `cbor:"0,keyasint,omitzero"`
	// Number is the index of the entry that last changed Set.
	Number uint64 `cbor:"1,keyasint,omitempty"`
	// Standby is to be in the set beside the owner's store, and Target is where the shard moves. Zero: none.
	Standby sharding.Incarnation `cbor:"2,keyasint,omitzero"`
	Target  sharding.Incarnation `cbor:"3,keyasint,omitzero"`
	// Task is the index of the entry that last changed the Joiner, or otherwise outdated the owner's requests.
	Task uint64 `cbor:"4,keyasint,omitempty"`
	// Life is the index of the entry that last gave up all of the shard's state. Older copies count for nothing.
	Life uint64 `cbor:"5,keyasint,omitempty"`
	// Second is a further standby. It is zero if Standby is.
	Second sharding.Incarnation `cbor:"6,keyasint,omitzero" since:"5"`
	// Min is the smallest Set with which the owner commits. It is at least 1 from version 5 on, and 0 before. A change
	// of it also changes Number.
	Min uint8 `cbor:"7,keyasint,omitempty" since:"5"`
	// Former are stores that have dropped out of Set and are not replaced yet. They keep their data, and the others
	// keep the records that they miss.
	Former []sharding.Incarnation `cbor:"8,keyasint,omitempty" since:"5"`
	// Fresh says that Set has never reached Min, so that nothing is committed.
	Fresh bool `cbor:"9,keyasint,omitempty" since:"5"`
	// Preferred is the store that lost the shard when its node stopped, and gets it back when the node returns.
	Preferred sharding.Incarnation `cbor:"10,keyasint,omitzero" since:"5"`
}

// MaxStandbys is the most standbys that a shard can have.
const MaxStandbys = 2

// Standbys returns the stores that are to be in the set beside the owner's.
func (c *Copies) Standbys() []sharding.Incarnation {
	switch {
	case c == nil || c.Standby.IsZero():
		return nil
	case c.Second.IsZero():
		return []sharding.Incarnation{c.Standby}
	}
	return []sharding.Incarnation{c.Standby, c.Second}
}

// IsStandby says that a store is among Standbys.
func (c *Copies) IsStandby(store sharding.Incarnation) bool {
	return c != nil && !store.IsZero() && (store == c.Standby || store == c.Second)
}

// BelowMin says that the set is too small to commit.
func (c *Copies) BelowMin() bool { return c != nil && len(c.Set) < int(c.Min) }

// Has says that a store is in the set.
func (c *Copies) Has(store sharding.Incarnation) bool {
	return c != nil && slices.Contains(c.Set, store)
}

// Joiner gives the store that is to enter the set next, or zero. A move comes before a standby.
func (c *Copies) Joiner() sharding.Incarnation {
	switch {
	case c == nil:
	case !c.Target.IsZero() && !c.Has(c.Target):
		return c.Target
	case !c.Has(c.Standby):
		return c.Standby
	case !c.Has(c.Second):
		return c.Second
	}
	return sharding.Incarnation{}
}

// ChangeSets has the sets that owners ask for. It is a message to the leader, and the body of the entry that follows.
// Each change is checked alone when it is applied.
type ChangeSets struct {
	Type    sharding.TypeName `cbor:"0,keyasint"`
	Changes []SetChange       `cbor:"1,keyasint"`
}

// SetChange is the request of the owner of (Shard, Epoch). Number and Task are those of the Copies that it knows.
type SetChange struct {
	Shard  sharding.ShardID       `cbor:"0,keyasint"`
	Epoch  sharding.Epoch         `cbor:"1,keyasint"`
	Number uint64                 `cbor:"2,keyasint,omitempty"`
	Task   uint64                 `cbor:"3,keyasint,omitempty"`
	Set    []sharding.Incarnation `cbor:"4,keyasint"`
	// Failed is a store of the set, or the joiner, that the owner gives up. With its own it gives up the shard.
	// Why is a sentence for people.
	Failed sharding.Incarnation `cbor:"5,keyasint,omitzero"`
	Why    string               `cbor:"6,keyasint,omitempty"`
	// Absent says that Failed has only stopped answering, and may return.
	Absent bool `cbor:"7,keyasint,omitempty" since:"5"`
	// Stalled are stores that stay in Set although they take no records, until the leader names replacements.
	Stalled []sharding.Incarnation `cbor:"8,keyasint,omitempty" since:"5"`
	// Heir is a store of Set that is to own the shard, because the owner's disk is faulty.
	Heir sharding.Incarnation `cbor:"9,keyasint,omitzero" since:"5"`
}

// EvictStore takes a store out of sets, because its node was forgotten, or has come back with an empty, outdated or
// different disk.
type EvictStore struct {
	Store sharding.Incarnation `cbor:"0,keyasint"`
}

// SetMinReplicas sets the number of disks that must have a write of a type before it is acknowledged.
type SetMinReplicas struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Min  uint8             `cbor:"1,keyasint"`
}

// PlanStandbys names the stores that are to have standbys. A zero store ends a shard's standby.
type PlanStandbys struct {
	Type     sharding.TypeName `cbor:"0,keyasint"`
	Standbys []ShardStore      `cbor:"1,keyasint"`
}

// ShardStore names a store for one generation of a shard.
type ShardStore struct {
	Shard sharding.ShardID     `cbor:"0,keyasint"`
	Epoch sharding.Epoch       `cbor:"1,keyasint"`
	Store sharding.Incarnation `cbor:"2,keyasint,omitzero"`
	// Second is the second standby, in PlanStandbys.
	Second sharding.Incarnation `cbor:"3,keyasint,omitzero" since:"5"`
}

// AbortMove ends a move whose state is still being copied. The owner has served all along, and goes on.
type AbortMove struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Shard sharding.ShardID  `cbor:"1,keyasint"`
	Task  uint64            `cbor:"2,keyasint"`
}

// Strays tells the leader of whole copies outside the set that the sender has of waiting shards. They lack the latest
// changes. An operator who gives up the set gets the best of them.
type Strays struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Copies []Stray           `cbor:"1,keyasint"`
}

// Stray is a copy of a shard that waits since Epoch. It ends at position At, which it got under the epoch Under.
type Stray struct {
	Shard sharding.ShardID `cbor:"0,keyasint"`
	Epoch sharding.Epoch   `cbor:"1,keyasint"`
	Under sharding.Epoch   `cbor:"2,keyasint"`
	At    uint64           `cbor:"3,keyasint"`
}

// Heir is the stray that a shard goes on from once its set is given up.
type Heir struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Copy ShardStore        `cbor:"1,keyasint"`
}
