package replication

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Only the replicated log knows which copy of a shard is complete. A standby that was given up while it was away looks
// as good as any. So each store keeps what the newest map has told it about the others, for the day when the log is
// lost: its roster.
//
// An owner offers no snapshot before its roster is durable. So state never goes to a store that the roster of its
// source lacks, and whoever has all stores of the newest roster has all that was acknowledged. salvage.go judges that.

// Roster names the stores that may have state at one revision of the map. Nobody changes one that is handed out.
type Roster struct {
	Cluster  sharding.Incarnation `cbor:"0,keyasint"`
	Revision uint64               `cbor:"1,keyasint"`
	// Shards has the number of shards of each type that the roster speaks for.
	Shards map[sharding.TypeName]uint32 `cbor:"2,keyasint"`
	// Stores are those of all members and all sets, and those that shards wait for. They are sorted by ID.
	Stores []Holder `cbor:"3,keyasint"`
	// Dropped has the index of the latest drop of each name.
	Dropped map[sharding.TypeName]uint64 `cbor:"4,keyasint,omitempty"`
	// Initial has the number of shards that each doubled type was created with.
	Initial map[sharding.TypeName]uint32 `cbor:"5,keyasint,omitempty"`
	// KeySeparators has that of each type which has one.
	KeySeparators map[sharding.TypeName]string `cbor:"6,keyasint,omitempty"`
}

// Holder is a store, and the node that had it last. The node is empty if the roster's store has never met it.
type Holder struct {
	Store sharding.Incarnation `cbor:"0,keyasint"`
	Node  sharding.NodeID      `cbor:"1,keyasint,omitempty"`
}

// roll follows the map to make rosters.
type roll struct {
	now     Roster
	unsaved bool // the disk has not been given now
	stale   bool // nor its stores, types and drops
	skipped int  // revisions that were written without the roster since it was
	writes  int  // of rosters with other stores, that the disk has not answered

	sets  map[sharding.TypeName][][]sharding.Incarnation // by shard
	uses  map[sharding.Incarnation]int                   // in sets
	names map[sharding.Incarnation]sharding.NodeID

	initial    map[sharding.TypeName]uint32 // nil until a type is doubled
	separators map[sharding.TypeName]string // nil until a type has one
}

func newRoll() roll {
	return roll{
		sets:  map[sharding.TypeName][][]sharding.Incarnation{},
		uses:  map[sharding.Incarnation]int{},
		names: map[sharding.Incarnation]sharding.NodeID{},
	}
}

// recall takes the names that an earlier process has saved.
func (r *roll) recall(holders []Holder) {
	for _, h := range holders {
		r.names[h.Store] = cmp.Or(r.names[h.Store], h.Node)
	}
}

// follow counts the stores that shards rest on. A shard that has an owner and no copies rests on that of a member.
func (r *roll) follow(ev MapChanged) {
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
			if r.uses[store]--; r.uses[store] == 0 {
				delete(r.uses, store)
			}
		}
		sets[rec.Shard] = r.setOf(rec)
		for _, store := range sets[rec.Shard] {
			r.uses[store]++
		}
	}
}

func (r *roll) setOf(rec *protocol.ShardRecord) (set []sharding.Incarnation) {
	if !rec.Awaits.IsZero() {
		r.names[rec.Awaits], set = rec.Source.Node, []sharding.Incarnation{rec.Awaits}
	}
	if rec.Copies != nil {
		return rec.Copies.Set
	}
	return set
}

// advance makes the roster of a revision, and says whether more than its revision is new.
func (r *roll) advance(ev MapAdvanced) (differs bool) {
	next := Roster{Cluster: ev.Cluster, Revision: ev.Revision, Shards: map[sharding.TypeName]uint32{}}
	for name, sets := range r.sets { // unordered: into a map
		next.Shards[name] = uint32(len(sets))
	}
	next.KeySeparators = maps.Clone(r.separators)
	if next.Initial = maps.Clone(r.initial); len(ev.Drops) > 0 {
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

	differs = !slices.Equal(next.Stores, r.now.Stores) || !maps.Equal(next.Shards, r.now.Shards) ||
		!maps.Equal(next.Dropped, r.now.Dropped)
	r.now, r.unsaved, r.stale = next, true, r.stale || differs
	return differs
}

// distinct sorts holders, and leaves one of each store: one with a name, if there is any.
func distinct(all []Holder) []Holder {
	slices.SortFunc(all, func(a, b Holder) int {
		return cmp.Or(bytes.Compare(a.Store[:], b.Store[:]), cmp.Compare(b.Node, a.Node))
	})
	return slices.CompactFunc(all, func(a, b Holder) bool { return a.Store == b.Store })
}

// A roster of more than largeRoster stores is not written again for a new revision alone, up to maxSkipped times in a
// row. That bound replaces one that a damaged block has taken with it.
const (
	largeRoster = 64
	maxSkipped  = 63
)

// addTo adds to a write what the disk lacks. A new revision alone rides on the next write.
func (r *roll) addTo(w *Write) *Write {
	switch {
	case !r.unsaved:
	case r.stale || len(r.now.Stores) <= largeRoster || r.skipped == maxSkipped:
		w.Roster, r.skipped = new(r.now), 0
	default:
		w.Revision = r.now.Revision
		r.skipped++
	}
	r.unsaved, r.stale = false, false
	return w
}

func (m *Machine) saveRoster() {
	if m.loaded && m.roll.unsaved {
		m.roll.writes++
		m.beginWrite(writing{})
		m.do(m.roll.addTo(&Write{}))
	}
}
