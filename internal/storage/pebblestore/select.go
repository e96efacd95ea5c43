package pebblestore

import (
	"bytes"
	"context"
	"slices"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Select implements journal.Reader.
func (l *shardLog) Select(ctx context.Context, entity string, q journal.Query) (out []journal.Row, err error) {
	if err := l.Await(ctx, 0); err != nil {
		return nil, err
	}
	db, done, err := l.store.holdForRead(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	prefix := l.at.entity(entity)
	spans := spansOf(prefix, q)
	if len(spans) == 0 {
		return nil, nil
	}
	failed := func(err error) error { return unread(string(l.Place.Type)+"/"+entity, err) }
	it, err := db.rowIter(span{spans[0].Start, spans[len(spans)-1].End})
	if err != nil {
		return nil, failed(err)
	}
	first, next, size := it.First, it.Next, 0
	if q.Reverse {
		first, next = it.Last, it.Prev
	}
	for i := 0; i < len(spans) && it.Error() == nil && !q.Full(len(out), size); i++ {
		it.SetBounds(spans[i].Start, spans[i].End)
		for ok := first(); ok; ok = len(q.Keys) == 0 && !q.Full(len(out), size) && next() {
			value, err := it.ValueAndErr()
			if err != nil {
				break // Close has it too
			}
			key := bytes.Clone(it.Key()[len(prefix):])
			out = append(out, journal.Row{Entity: entity, Key: key, Value: append([]byte{}, value...)})
			size += len(value)
		}
	}
	if err := it.Close(); err != nil {
		return nil, failed(err)
	}
	return out, nil
}

// spansOf gives each key its own bounds, so that a missing one costs no scan of the tombstones after it.
func spansOf(prefix []byte, q journal.Query) (spans []span) {
	for _, key := range q.Keys {
		after := slices.Concat(prefix, key, []byte{0})
		spans = append(spans, span{after[:len(after)-1], after})
	}
	if spans == nil && bytes.Compare(q.From, q.To) < 0 {
		spans = append(spans, span{slices.Concat(prefix, q.From), slices.Concat(prefix, q.To)})
	}
	return spans
}
