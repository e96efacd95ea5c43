package pebblestore

import (
	"cmp"
	"context"
	"math/bits"

	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Gauge hears of every change of the rows. The caller tells it which shards to follow, and runs it.
func (s *Store) Gauge() *gauge.Gauge { return s.gauge }

// pageBytes is how much of a shard the gauge reads at a time. A page spans enough blocks to show how they compress.
const pageBytes = 256 << 10

// readPage implements gauge.Reader. It estimates the shard from the share of its tables that the scan has passed,
// each time that share has doubled.
func (s *Store) readPage(_ context.Context, p journal.Place, page *gauge.Page) (done bool, err error) {
	db, release, err := s.hold()
	if err != nil {
		return false, err
	}
	defer release()
	at, known := db.find(p)
	if !known {
		return true, nil
	}
	all := prefixSpan(at.key(keyRow))
	last := func() []byte { return append(at.entity(page.Entity), page.Key...) }
	rest := all
	if page.Key != nil {
		rest.Start = successor(last())
	}
	before := page.Bytes
	if done, err = db.addRows(page, rest); done {
		return true, nil
	}
	if before > 0 && bits.Len64(uint64(before)) == bits.Len64(uint64(page.Bytes)) {
		return false, unread(p.String(), err)
	}
	page.Estimate = int64(db.size(all))
	if passed := db.size(span{all.Start, last()}); page.Bytes > 0 && passed > 0 {
		page.Estimate = int64(float64(page.Estimate) / float64(passed) * float64(page.Bytes))
	}
	return false, unread(p.String(), err)
}

// addRows fills a page, and reports whether no row is left.
func (d *database) addRows(page *gauge.Page, keys span) (done bool, err error) {
	it, err := d.rowIter(keys)
	if err != nil {
		return false, err
	}
	more := it.First()
	for full := page.Bytes + pageBytes; more && page.Bytes < full; more = it.Next() {
		var id, key []byte
		if id, key, err = splitRow(it.Key()); err != nil {
			break
		}
		entity, value := page.Entity, it.LazyValue() // its length is known without fetching it
		if entity != string(id) {
			entity = string(id)
		}
		page.Add(entity, key, value.Len())
	}
	err = cmp.Or(it.Close(), err)
	return !more && err == nil, err
}
