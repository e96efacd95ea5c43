package pebblestore

import (
	"bytes"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Pebble compacts when enough has been written. Deletions write almost nothing, and a deleted entity is usually just a
// smaller row, which Pebble cannot tell from any other write. So the store estimates its garbage, and compacts the
// shards that have it.
//
// A wipe frees the shard's size. For other records, the writer hands a sample to a goroutine that looks up the rows
// which they replace. At low rates the sample has every record.
type garbage struct {
	samples chan sample

	// The writer's:
	batch    []applied // the records of the batch
	shards   []place   // that they change
	lookups  float64   // that it may still ask for
	refilled time.Time
	skipped  int // records since the last sample

	mu      sync.Mutex
	types   map[uint32]*pile // by the type's number
	dropped pile
	busy    bool // records were written since the last call of due
}

// pile is an estimate of the bytes that compacting some shards would free.
type pile struct {
	bytes   float64
	shards  map[place]struct{}
	settled bool // it was too small for an idle store, and has not grown since
}

func (p *pile) add(at place) {
	if p.shards == nil {
		p.shards = map[place]struct{}{}
	}
	p.shards[at] = struct{}{}
}

type applied struct {
	at   place
	rows []journal.Row
}

// sample has records, each of which stands for weight records, and a view of the database from before them.
type sample struct {
	before  *pebble.Iterator
	records []applied
	weight  float64
}

const (
	lookupsPerSecond = 100
	lookupBurst      = 1000
	rowsPerLookup    = 16

	reclaimEvery = 2 * time.Second
	// Shards are compacted once one part in so many is garbage, which bounds the cost for each byte that is freed.
	busyShare = 4
	idleShare = 64 // also while the disk is full
)

func newGarbage() *garbage {
	return &garbage{samples: make(chan sample, 64), types: map[uint32]*pile{}}
}

// pile returns that of a type; g.mu is held.
func (g *garbage) pile(kind uint32) *pile {
	if g.types[kind] == nil {
		g.types[kind] = &pile{}
	}
	return g.types[kind]
}

// observe notes the records of a batch, before it is committed.
func (g *garbage) observe(d *database) {
	records := g.batch
	if len(records) == 0 {
		return
	}
	defer clear(records)
	g.mu.Lock()
	for _, p := range g.shards {
		g.pile(p.kind).add(p)
	}
	g.busy, g.batch, g.shards = true, g.batch[:0], g.shards[:0]
	g.mu.Unlock()

	now := time.Now()
	g.lookups, g.refilled = min(g.lookups+now.Sub(g.refilled).Seconds()*lookupsPerSecond, lookupBurst), now
	g.skipped += len(records)
	n := min(int(g.lookups), len(records))
	if n == 0 || len(g.samples) == cap(g.samples) {
		return
	}
	before, err := d.NewIter(nil)
	must(err)
	rand.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
	g.samples <- sample{before, slices.Clone(records[:n]), float64(g.skipped) / float64(n)}
	g.lookups, g.skipped = g.lookups-float64(n), 0
}

// measure adds by how much the rows of a sample have shrunk.
func (g *garbage) measure(s sample) {
	defer s.before.Close() // readers report damage
	for _, r := range s.records {
		freed, step := 0, 1+len(r.rows)/rowsPerLookup
		for i := rand.IntN(step); i < len(r.rows); i += step {
			if row := r.rows[i]; len(row.Value) <= smallWrite { // larger ones lead to compactions by themselves
				freed += step * max(storedSize(s.before, r.at, row)-rowSize(row), 0)
			}
		}
		if freed > 0 {
			g.mu.Lock()
			p := g.pile(r.at.kind)
			p.add(r.at)
			p.bytes, p.settled = p.bytes+s.weight*float64(freed), false
			g.mu.Unlock()
		}
	}
}

// discard releases the samples that are left when the writer has ended.
func (g *garbage) discard() {
	for len(g.samples) > 0 {
		_ = (<-g.samples).before.Close() // it has read nothing
	}
}

func rowSize(row journal.Row) int {
	if row.Value == nil {
		return 0
	}
	return len(row.Entity) + len(row.Key) + len(row.Value)
}

// storedSize returns the size of the row that a row replaces, or 0 if there is none or it cannot be read.
func storedSize(it *pebble.Iterator, p place, row journal.Row) int {
	key := append(p.entity(row.Entity), row.Key...)
	if it.SetBounds(key, successor(key)); !it.First() {
		return 0
	}
	return len(row.Entity) + len(row.Key) + len(it.Value())
}

// drop notes that a shard of a size is wiped.
func (g *garbage) drop(p place, size uint64) {
	if size > 0 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.dropped.add(p)
		g.dropped.bytes += float64(size)
	}
}

// size estimates the bytes of some keys in the tables.
func (d *database) size(keys span) uint64 {
	size, _ := d.EstimateDiskUsage(keys.Start, keys.End) // 0 is an estimate too
	return size
}

// due removes and returns the shards that are worth compacting. Piles below least bytes never are.
func (g *garbage) due(d *database, least float64, full bool) (shards []place) {
	g.mu.Lock()
	share, piles := float64(idleShare), map[uint32]pile{}
	if g.busy && !full {
		share = busyShare
	}
	g.busy = false
	if g.dropped.bytes >= least {
		shards, g.dropped = slices.Collect(maps.Keys(g.dropped.shards)), pile{}
	}
	for kind, p := range g.types { // unordered: the caller sorts
		if p.bytes >= least && !p.settled {
			piles[kind], p.settled = pile{bytes: p.bytes, shards: maps.Clone(p.shards)}, share == idleShare
		}
	}
	g.mu.Unlock()
	for kind, p := range piles { // unordered, likewise
		var size uint64
		for at := range p.shards { // unordered: a sum
			size += d.size(prefixSpan(at.key(keyRow)))
		}
		if p.bytes*share >= float64(size) {
			g.mu.Lock()
			shards = slices.AppendSeq(shards, maps.Keys(g.types[kind].shards))
			delete(g.types, kind)
			g.mu.Unlock()
		}
	}
	return shards
}

// reclaim compacts the shards that have garbage, until ctx ends.
func (s *Store) reclaim(ctx context.Context, d *database) {
	var pending []span
	for wait.For(ctx, reclaimEvery) == nil {
		for _, p := range d.garbage.due(d, float64(d.memTable/16), s.full.Load() != nil) {
			pending = append(pending, prefixSpan(p.key(keyRow)))
		}
		pending = slices.DeleteFunc(d.merged(pending), func(keys span) bool {
			if ctx.Err() != nil {
				return true
			}
			err := d.Compact(ctx, keys.Start, keys.End, true)
			return err == nil || isDamage(err) // the listener has logged it; others, such as a full disk, may pass
		})
	}
}

// merged joins neighboring spans, since each call of Compact may flush the memtable. A compaction needs room for its
// output, so the spans stay smaller than the reserve where they can.
func (d *database) merged(all []span) (out []span) {
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range all {
		n := len(out) - 1
		if n < 0 || !out[n].overlaps(s) && d.size(span{out[n].Start, s.End}) > 4*d.memTable {
			out = append(out, s)
		} else if less(out[n].End, s.End) {
			out[n].End = s.End
		}
	}
	return out
}
