package gauge

import "github.com/droverhq/drover/internal/storage/journal"

// Batch collects the changes of one commit. It keeps no reference to the rows.
type Batch struct {
	changes []change
	rows    []row
}

// change is a wipe, or consecutive records of one shard.
type change struct {
	place    journal.Place
	shard    *Shard
	from, to int // its part of Batch.rows
	wipe     bool
}

// Add notes rows that are written or deleted.
func (b *Batch) Add(p journal.Place, rows []journal.Row) {
	if last := len(b.changes) - 1; last >= 0 && b.changes[last].place == p && !b.changes[last].wipe {
		b.changes[last].to += len(rows)
	} else {
		b.changes = append(b.changes, change{place: p, from: len(b.rows), to: len(b.rows) + len(rows)})
	}
	for i := range rows {
		r := rowOf(rows[i].Entity, rows[i].Key, len(rows[i].Value))
		if rows[i].Value == nil {
			r.size = 0
		}
		b.rows = append(b.rows, r)
	}
}

// Wipe notes that all rows of a shard are deleted. The shard is measured from then on, so a copy needs no scan.
func (b *Batch) Wipe(p journal.Place) { b.changes = append(b.changes, change{place: p, wipe: true}) }

// Apply takes batches in the order of their commit, once reads of the engine show them. It empties the batch.
func (g *Gauge) Apply(b *Batch) {
	changes, rows := b.changes, b.rows
	b.changes, b.rows = changes[:0], rows[:0]
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range changes {
		c := &changes[i]
		if c.shard = g.shards[c.place]; c.shard == nil && c.wipe {
			c.shard = &Shard{gauge: g, place: c.place}
			g.shards[c.place] = c.shard
		}
	}
	// Nearly all of the cost is in cache misses. In this short loop the processor overlaps them.
	for i := range changes {
		if c := &changes[i]; c.shard != nil && len(c.shard.sample.slots) > 0 {
			slots := c.shard.sample.slots
			for _, r := range rows[c.from:c.to] {
				g.loaded += slots[r.hash&uint32(len(slots)-1)].size // where find begins
			}
		}
	}
	limit := g.limit()
	for i := range changes {
		c, s := &changes[i], changes[i].shard
		if s == nil {
			continue
		}
		if c.wipe {
			s.sample, s.complete, s.scan = sample{}, true, nil
		}
		for _, r := range rows[c.from:c.to] {
			if s.complete {
				s.sample.put(r, limit)
			}
			if s.scan != nil {
				s.scan.put(r, limit)
			}
		}
		g.update(s, limit)
	}
}
