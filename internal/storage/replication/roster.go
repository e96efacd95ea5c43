package replication

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Only the Raft log knows which replicas of a shard are in sync. A standby that was removed while it was down looks as
// good as any other. So each store keeps a roster, in case the Raft log is lost: the stores that its newest map names.
//
// An owner offers no snapshot before its roster is durable. So state never goes to a store that the roster of its
// source lacks, and the stores of the newest roster together have every acknowledged write. salvage.go relies on that.

// Roster lists the stores that may have state at one revision of the map. It is immutable once it is in a Write.
type Roster struct {
	Cluster  sharding.Incarnation `cbor:"0,keyasint"`
	Revision uint64               `cbor:"1,keyasint"`
	// Shards has the number of shards of each type that the roster covers.
	Shards map[sharding.TypeName]uint32 `cbor:"2,keyasint"`
	// Stores are those of all members and all sets, and those that shards wait for. They are sorted by ID.
	Stores []Holder `cbor:"3,keyasint"`
	// Dropped has the index of the latest drop of each name.
	Dropped map[sharding.TypeName]uint64 `cbor:"4,keyasint,omitempty"`
	// Initial has the number of shards that each doubled type was created with.
	Initial map[sharding.TypeName]uint32 `cbor:"5,keyasint,omitempty"`
	// KeySeparators has the key separator of each type that has one.
	KeySeparators map[sharding.TypeName]string `cbor:"6,keyasint,omitempty"`
}

// Holder is a store, and the last node that had it. Node is empty if the roster's store has never learned it.
type Holder struct {
	Store sharding.Incarnation `cbor:"0,keyasint"`
	Node  sharding.NodeID      `cbor:"1,keyasint,omitempty"`
}

// rosterTracker derives rosters from the shard map.
type rosterTracker struct {
	latest  Roster // the roster of the newest map
	unsaved bool   // latest has not been given to the disk
	stale   bool   // the disk lacks more of it than its revision
	skipped int    // how many revisions were written alone since the last full roster
	writes  int    // the pending writes from saveRoster; offers wait for them

	sets  map[sharding.TypeName][][]sharding.Incarnation // by shard
	uses  map[sharding.Incarnation]int                   // how many of those sets have each store
	names map[sharding.Incarnation]sharding.NodeID

	initial    map[sharding.TypeName]uint32 // nil until a type is doubled
	separators map[sharding.TypeName]string // nil until a type has one
}

func newRosterTracker() rosterTracker {
	return rosterTracker{
		sets:  map[sharding.TypeName][][]sharding.Incarnation{},
		uses:  map[sharding.Incarnation]int{},
		names: map[sharding.Incarnation]sharding.NodeID{},
	}
}

// restoreNames adds the node names that an earlier process has saved.
func (r *rosterTracker) restoreNames(holders []Holder) {
	for _, h := range holders {
		r.names[h.Store] = cmp.Or(r.names[h.Store], h.Node)
	}
}

// updateSets records the stores that have each shard's state. An owned shard that was never replicated needs no entry,
// because its store is that of a member.
func (r *rosterTracker) updateSets(ev MapChanged) {
	if ev.Initial > 0 {
		if r.initial == nil {
			r.initial = map[sharding.TypeName]uint32{}
		}
		r.initial[ev.Type] = ev.Initial
	}
	if ev.KeySeparator != "" {
		if r.separators == nil {
			r.separators = map[sharding.TypeName]string{}
		}
		r.separators[ev.Type] = ev.KeySeparator
	}
	sets := r.sets[ev.Type]
	if more := int(ev.Shards) - len(sets); more > 0 {
		sets = append(sets, make([][]sharding.Incarnation, more)...)
		r.sets[ev.Type] = sets
	}
	for i := range ev.Records {
		rec := &ev.Records[i]
		for _, store := range sets[rec.Shard] {
			r.uses[store]--
			if r.uses[store] == 0 {
				delete(r.uses, store)
			}
		}
		sets[rec.Shard] = r.setOf(rec)
		for _, store := range sets[rec.Shard] {
			r.uses[store]++
		}
	}
}

func (r *rosterTracker) setOf(rec *protocol.ShardRecord) (set []sharding.Incarnation) {
	if !rec.Awaits.IsZero() {
		r.names[rec.Awaits], set = rec.Source.Node, []sharding.Incarnation{rec.Awaits}
	}
	if rec.Copies != nil {
		return rec.Copies.Set
	}
	return set
}

// advance builds the roster of a revision, and reports whether its stores, shard counts or drops have changed.
func (r *rosterTracker) advance(ev MapAdvanced) (differs bool) {
	next := Roster{Cluster: ev.Cluster, Revision: ev.Revision, Shards: map[sharding.TypeName]uint32{}}
	for name, sets := range r.sets { // unordered: into a map
		next.Shards[name] = uint32(len(sets))
	}
	next.KeySeparators = maps.Clone(r.separators)
	next.Initial = maps.Clone(r.initial)
	if len(ev.Drops) > 0 {
		next.Dropped = map[sharding.TypeName]uint64{}
	}
	for _, d := range ev.Drops {
		next.Dropped[d.Type] = d.Index
	}
	for i := range ev.Members {
		if m := &ev.Members[i]; !m.Info.Store.IsZero() {
			r.names[m.Info.Store] = m.Member.Node
			next.Stores = append(next.Stores, Holder{m.Info.Store, m.Member.Node})
		}
	}
	for store := range r.uses { // unordered: sorted below
		next.Stores = append(next.Stores, Holder{store, r.names[store]})
	}
	next.Stores = distinct(next.Stores)

	differs = !slices.Equal(next.Stores, r.latest.Stores) || !maps.Equal(next.Shards, r.latest.Shards) ||
		!maps.Equal(next.Dropped, r.latest.Dropped)
	r.latest, r.unsaved, r.stale = next, true, r.stale || differs
	return differs
}

// distinct sorts holders, and keeps one for each store. It prefers one with a node name.
func distinct(all []Holder) []Holder {
	slices.SortFunc(all, func(a, b Holder) int {
		return cmp.Or(bytes.Compare(a.Store[:], b.Store[:]), cmp.Compare(b.Node, a.Node))
	})
	return slices.CompactFunc(all, func(a, b Holder) bool { return a.Store == b.Store })
}

// A roster of more than largeRoster stores is not written again for a new revision alone, up to maxSkipped times in a
// row. The bound ensures that a roster lost in a damaged block is replaced.
const (
	largeRoster = 64
	maxSkipped  = 63
)

// addTo adds to a write what the disk lacks of the roster. A new revision alone waits for the next write.
func (r *rosterTracker) addTo(w *Write) *Write {
	switch {
	case !r.unsaved:
	case r.stale || len(r.latest.Stores) <= largeRoster || r.skipped == maxSkipped:
		w.Roster, r.skipped = new(r.latest), 0
	default:
		w.Revision = r.latest.Revision
		r.skipped++
	}
	r.unsaved, r.stale = false, false
	return w
}

func (m *Machine) saveRoster() {
	if m.loaded && m.rosters.unsaved {
		m.rosters.writes++
		m.beginWrite(pendingWrite{})
		m.emit(m.rosters.addTo(&Write{}))
	}
}
