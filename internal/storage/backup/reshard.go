package backup

import (
	"fmt"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// maxBuffered bounds the bytes that a resharder collects. Without a buffer, each page would become one small write for
// every shard of the cluster.
const maxBuffered = 16 << 20

// rowOverhead is about what a buffered row takes besides its content.
const rowOverhead = 64

// resharder sorts the rows of a type into other shards, because their number or the key separator differs.
type resharder struct {
	give     func(journal.Place, []Row)
	batches  map[journal.Place]batch
	buffered int
}

type batch struct {
	rows []Row
	size int
}

// add takes a page for a type as the cluster has it.
func (r *resharder) add(page Page, t Type) error {
	for _, row := range page.Rows {
		id, ok := split.EntityOf(journal.Row{Entity: string(row.Entity), Key: row.Key})
		if !ok {
			return fmt.Errorf("%s has a row that belongs to no entity", page.place())
		}
		to := journal.Place{Type: page.Type, Shard: sharding.ShardOfEntity(id, t.KeySeparator, t.Shards)}
		size := len(row.Entity) + len(row.Key) + len(row.Value) + rowOverhead
		if r.batches[to].size+size > pageBytes {
			r.flush(to)
		}
		b := r.batches[to]
		r.batches[to] = batch{append(b.rows, row), b.size + size}
		if r.buffered += size; r.buffered > maxBuffered {
			r.flushAll()
		}
	}
	return nil
}

func (r *resharder) flush(p journal.Place) {
	if b, ok := r.batches[p]; ok {
		delete(r.batches, p)
		r.buffered -= b.size
		r.give(p, b.rows)
	}
}

func (r *resharder) flushAll() {
	for p := range r.batches { // unordered: a restore takes rows in any order
		r.flush(p)
	}
}
