package pebblestore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// span is the range of keys from Start up to, but not including, End.
type span struct{ Start, End []byte }

func prefixSpan(prefix []byte) span { return span{prefix, end(prefix)} }

// successor returns the smallest key after key.
func successor(key []byte) []byte { return append(bytes.Clone(key), 0) }

func less(a, b []byte) bool { return bytes.Compare(a, b) < 0 }

func (s span) overlaps(o span) bool { return less(s.Start, o.End) && less(o.Start, s.End) }

// spans is a set of keys. Its methods return new sets.
type spans []span

func (ss spans) overlaps(o span) bool { return slices.ContainsFunc(ss, o.overlaps) }

func (ss spans) without(o span) (rest spans) {
	for _, s := range ss {
		if !s.overlaps(o) {
			rest = append(rest, s)
			continue
		}
		if less(s.Start, o.Start) {
			rest = append(rest, span{s.Start, o.Start})
		}
		if less(o.End, s.End) {
			rest = append(rest, span{o.End, s.End})
		}
	}
	return rest
}

func (ss spans) within(o span) spans {
	return ss.without(span{nil, o.Start}).without(span{o.End, allKeys.End})
}

var (
	allKeys   = span{[]byte{0}, []byte{0xff}}
	rosterKey = prefixSpan([]byte{keyRoster})
)

// A repair (repair.go) removes a damaged block, which may have held rows of shards that are not being replaced.
// Reading its key range would now succeed, with rows missing or outdated. So the range is recorded as lost, and reads
// fail as they did before, until the shard is wiped.

var errLostRange = fmt.Errorf("%w: the rows were in a damaged block", pebble.ErrCorruption)

func (d *database) loadLost() error {
	var lost spans
	d.lost.Store(&lost)
	b, err := read(d.DB, []byte{keyLost})
	if b == nil {
		return err
	}
	return json.Unmarshal(b, &lost)
}

// intact returns an error if some of the keys are lost. It comes before the read: a wipe may end the loss meanwhile.
func (d *database) intact(keys span) error {
	if d.lost.Load().overlaps(keys) {
		return errLostRange
	}
	return nil
}

// rowIter returns an iterator over keys, unless some of them are lost.
func (d *database) rowIter(keys span) (*pebble.Iterator, error) {
	if err := d.intact(keys); err != nil {
		return nil, err
	}
	return d.NewIter(&pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End})
}

// replaced notes that the batch replaces all of the keys, so that none of them is lost any longer.
func (w *writing) replaced(keys span) {
	if w.lost.overlaps(keys) {
		w.setLost(w.lost.without(keys))
	}
}

func (w *writing) setLost(lost spans) {
	b, err := json.Marshal(lost)
	must(err)
	must(w.batch.Set([]byte{keyLost}, b, nil))
	if w.lost = lost; len(lost) > 0 {
		w.db.hasCopies.Store(true) // the formats include each other
	}
	w.putFormat()
}

// putFormat writes the oldest format that describes the store.
func (w *writing) putFormat() {
	format := byte(firstFormat)
	switch {
	case w.db.hasLog:
		format = formatOfLog
	case len(w.lost) > 0:
		format = formatOfLoss
	case w.db.hasCopies.Load():
		format = formatOfCopies
	}
	must(w.batch.Set([]byte{keyStore}, append([]byte{format}, w.db.id[:]...), nil))
}
