package pebblestore

import (
	"bytes"
	"cmp"
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Scan implements journal.Reader. An iterator sees the database as it was when the iterator was made.
func (l *shardLog) Scan(ctx context.Context, after journal.Position, each func(journal.Row) error) error {
	if err := l.Await(ctx, after); err != nil {
		return err
	}
	db, done, err := l.store.hold()
	if err != nil {
		return err
	}
	defer done()
	db.scans.Add(1)
	defer db.scans.Add(-1)
	return db.scan(l.Place, func(r journal.Row) error { return cmp.Or(each(r), ctx.Err()) })
}

func (d *database) scan(p journal.Place, each func(journal.Row) error) error {
	at, _ := d.find(p)
	what, prefix := "a part of "+p.String(), at.key(keyRow)
	it, err := d.rowIter(prefixSpan(prefix))
	if err != nil {
		return unread(what, err)
	}
	return at.eachRow(what, it, each)
}

// eachRow gives the rows of an iterator to a function, and closes it.
func (p place) eachRow(what string, it *pebble.Iterator, each func(journal.Row) error) (err error) {
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var row journal.Row
		if row, err = p.rowAt(it); err == nil {
			err = each(row)
		}
	}
	return cmp.Or(unread(what, it.Close()), err)
}

// rowAt gives a copy of the row at which an iterator stands.
func (p place) rowAt(it *pebble.Iterator) (journal.Row, error) {
	id, err := idIn(it.Key())
	if err != nil {
		return journal.Row{}, err
	}
	value, err := it.ValueAndErr()
	key := it.Key()[len(p.entity(id)):]
	return journal.Row{Entity: id, Key: bytes.Clone(key), Value: append([]byte{}, value...)}, err
}
