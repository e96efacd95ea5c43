package pebblestore

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/wait"
)

// Pebble compacts when enough has been written. Deletions write almost nothing, and a deleted entity is usually just a
// smaller row, which Pebble cannot tell from any other write. So the store finds and compacts its garbage itself.
//
// The gauge knows the live bytes of each shard, and Pebble knows the bytes in its tables. The difference is garbage.
// That needs no lookup for a write, and holds after a restart. In each round, the reclaimer:
//
//  1. divides each type into segments of neighboring shards, and selects those with a large share of garbage;
//  2. compacts them, if their garbage is worth the tables that must be rewritten;
//  3. remembers what still looks like garbage. That is the error of the estimates, and does not count again while
//     it lasts.

const (
	reclaimEvery = 2 * time.Second
	// A round's cost grows with the number of tables, so one is skipped for this many, unless the disk is full.
	tablesPerSkip = 256

	// These bound the cost of each byte that is freed. One part in garbageShare of a segment must be garbage, and one
	// part in rewriteShare of the tables that it overlaps. While the disk is full, fullShare replaces both.
	garbageShare = 4
	rewriteShare = 8
	fullShare    = 64

	// A store has about this many segments, unless they would be smaller than a memtable.
	targetSegments = 64
	// Garbage is left to Pebble if it is less than what this many rounds write, since those writes cause compactions.
	roundsOfWrites = 8
	// entryOverhead is what a table's raw size counts for each row, and the gauge does not.
	entryOverhead = shardPrefix + 1 + trailerSize
)

// segment is a range of whole shards, with a number of uncompressed bytes.
type segment struct {
	span
	bytes float64
}

// liveShard is a shard with the bytes of its live rows, which are negative while the gauge does not know them.
type liveShard struct {
	place
	bytes int64
}

// reclaimer compacts the garbage of one database. One goroutine uses it.
type reclaimer struct {
	store   *Store
	db      *database
	written uint64    // by the last round
	errors  []segment // see step 3
}

// reclaim runs a reclaimer until ctx ends.
func (s *Store) reclaim(ctx context.Context, d *database) {
	r := reclaimer{store: s, db: d}
	for skip := 0; wait.For(ctx, reclaimEvery) == nil; skip-- {
		if skip == 0 || s.full.Load() != nil {
			r.round(ctx)
			skip = 1 + len(d.allTables())/tablesPerSkip
		}
	}
}

func (r *reclaimer) round(ctx context.Context) {
	d := r.db
	least, total := d.memTable/16, d.size(prefixSpan([]byte{keyRow}))
	if total < least {
		return
	}
	metrics, full := d.Metrics(), r.store.full.Load() != nil
	recent := metrics.WAL.BytesIn - r.written
	r.written = metrics.WAL.BytesIn
	if metrics.Snapshots.Count > 0 { // a compaction would keep what they see, and step 3 would take that for an error
		return
	}
	if !full {
		least = max(least, min(roundsOfWrites*recent, (flushesPerCompaction+baseLevelMemTables)*d.memTable))
	}
	segments := r.divide(r.liveShards(), max(d.memTable, total/targetSegments))
	for _, due := range r.selectDue(segments, float64(least), full) {
		_, errTouch := r.store.touchTables(ctx, d, due.span, hasOldValues)
		err := d.Compact(ctx, due.Start, due.End, true)
		if noRoom(err) { // another segment may fit, and make room for this one
			continue
		}
		if err != nil && !isDamage(err) { // the listener has logged it, and it may pass
			return
		}
		if err == nil && (errTouch != nil && !isDamage(errTouch) || d.Metrics().Snapshots.Count > 0) {
			continue // what remains may be garbage, which a later round frees
		}
		// Each attempt at a damaged table pauses all compactions, so its garbage counts as an error until its repair.
		_, raw := d.stored(due.span, d.allTables())
		r.errors = slices.DeleteFunc(r.errors, func(e segment) bool { return e.overlaps(due.span) })
		r.errors = append(r.errors, segment{due.span, max(raw-due.bytes, 0)})
	}
}

// liveShards returns the shards that the gauge follows, in the order of their keys.
func (r *reclaimer) liveShards() (shards []liveShard) {
	for name, bytes := range r.store.gauge.Sizes() { // unordered: sorted below
		if at, known := r.db.find(name); known {
			shards = append(shards, liveShard{at, bytes})
		}
	}
	slices.SortFunc(shards, func(a, b liveShard) int { return a.compare(b.place) })
	return shards
}

// divide returns segments with their live bytes. They cover all keys of a type, also those of shards that have left,
// except around a shard whose size is unknown.
func (r *reclaimer) divide(shards []liveShard, limit uint64) (segments []segment) {
	var halve func(shards []liveShard, keys span)
	halve = func(shards []liveShard, keys span) {
		if len(shards) > 1 && r.db.size(keys) > limit {
			middle := len(shards) / 2
			cut := shards[middle].key(keyRow)
			halve(shards[:middle], span{keys.Start, cut})
			halve(shards[middle:], span{cut, keys.End})
			return
		}
		s := segment{span: keys}
		for _, shard := range shards {
			if shard.bytes < 0 {
				return
			}
			s.bytes += float64(shard.bytes)
		}
		segments = append(segments, s)
	}
	for len(shards) > 0 {
		n := 1
		for n < len(shards) && shards[n].kind == shards[0].kind {
			n++
		}
		halve(shards[:n], shards[0].typeSpan(keyRow))
		shards = shards[n:]
	}
	return segments
}

// selectDue returns the segments to compact, or none if they would free less than least bytes of the disk. It
// lowers the errors that have shrunk, which would hide later garbage.
func (r *reclaimer) selectDue(segments []segment, least float64, full bool) (due []segment) {
	ofSegment, ofTables := float64(garbageShare), float64(rewriteShare)
	if full {
		ofSegment, ofTables = fullShare, fullShare
	}
	tables := r.db.allTables()
	var freed, rewritten float64
	remaining := map[int]float64{} // what still looks like garbage around each error that has a segment
	for _, s := range segments {
		disk, raw := r.db.stored(s.span, tables)
		garbage := raw - s.bytes
		for i, e := range r.errors {
			if e.overlaps(s.span) {
				remaining[i] += max(raw-s.bytes, 0)
				garbage -= e.bytes
			}
		}
		if raw > 0 && garbage*ofSegment >= raw {
			due, freed = append(due, s), freed+disk*garbage/raw
		}
	}
	for i, bytes := range remaining { // unordered: each has its own error
		r.errors[i].bytes = min(r.errors[i].bytes, bytes)
	}
	for i := range tables {
		if slices.ContainsFunc(due, func(s segment) bool { return s.overlapsTable(&tables[i]) }) {
			rewritten += float64(tables[i].Size)
		}
	}
	if freed < least || freed*ofTables < rewritten {
		return nil
	}
	return due
}

func (s span) overlapsTable(t *pebble.SSTableInfo) bool {
	return less(t.Smallest.UserKey, s.End) && !less(t.Largest.UserKey, s.Start)
}

// stored estimates the bytes of some keys in the tables: on the disk, and as the gauge would count them.
func (d *database) stored(keys span, tables []pebble.SSTableInfo) (disk, raw float64) {
	var allDisk, allRaw float64
	for i := range tables {
		t, stats := &tables[i], &tables[i].TableStats // zero until Pebble has loaded them
		if stats.NumEntries > 0 && keys.overlapsTable(t) {
			allDisk += float64(t.Size)
			allRaw += float64(stats.RawKeySize+stats.RawValueSize) - entryOverhead*float64(stats.NumEntries)
		}
	}
	disk = float64(d.size(keys))
	return disk, disk * allRaw / max(allDisk, 1)
}
