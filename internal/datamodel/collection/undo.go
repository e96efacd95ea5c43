package collection

import (
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// A saved state does not copy the collections. It has a Mark, which is a position in the entity's undo log.
//
//  1. While any state is saved, a change appends the entry's old value, or its absence, to the log.
//  2. The entry is stamped with the number of that row. Further changes append nothing while the stamp is after the
//     latest mark, since the log then has the value that the entry had at every mark.
//  3. A revert applies the log backwards, down to a mark. Its own changes are logged like any other.
//  4. The rows up to the oldest mark are swept.

// Mark identifies the collections of an entity at one time.
type Mark struct {
	Undo uint64 `cbor:"0,keyasint,omitempty"` // Catalog.Undo
	Sum  uint64 `cbor:"1,keyasint,omitempty"` // Catalog.Sum; 0: there are no entries
}

// Mark returns the present mark, or that of the target of a revert. c may be nil.
func (c *Catalog) Mark() Mark {
	switch {
	case c == nil:
		return Mark{}
	case c.Reverting():
		return c.Task.Target
	}
	return Mark{c.Undo, c.Sum}
}

// undoItem is an element of a row of the log.
type undoItem struct {
	_               struct{} `cbor:",toarray"`
	Collection, Key string
	Value           []byte
}

const (
	undoRowBytes = 64 << 10 // from which a row takes no further item
	undoOverhead = 16       // bounds the bytes of an item besides its fields
)

// undoWriter appends to the log.
type undoWriter struct {
	store *Store
	saved *Mark
	items []undoItem
	bytes int
}

// add logs a change if necessary, and returns the entry's new stamp.
func (w *undoWriter) add(c Change) (stamp uint64) {
	if w.saved == nil || c.stamp > w.saved.Undo {
		return c.stamp
	}
	if w.bytes >= undoRowBytes {
		w.flush()
	}
	w.items = append(w.items, undoItem{Collection: c.Collection, Key: c.Key, Value: c.Old})
	w.bytes += len(c.rowKey) + len(c.Old) + undoOverhead
	return w.store.Catalog.Undo + 1
}

func (w *undoWriter) flush() {
	if len(w.items) > 0 {
		w.store.Catalog.Undo++
		w.store.write(sharding.Row{Key: undoKey(w.store.Catalog.Undo), Value: encode(w.items)})
		w.items, w.bytes = nil, 0
	}
}

func decodeUndo(value []byte) ([]contract.Write, error) {
	var items []undoItem
	if err := cbor.Unmarshal(value, &items); err != nil {
		return nil, fmt.Errorf("a row of the undo log cannot be read: %w", err)
	}
	writes := make([]contract.Write, len(items))
	for i, item := range items {
		writes[i] = contract.Write{Collection: item.Collection, Key: item.Key, Value: item.Value}
	}
	return writes, nil
}

// CanSweep reports whether the log has rows that no saved state needs. oldest is nil if none is saved. c may be nil.
func (c *Catalog) CanSweep(oldest *Mark) bool {
	return c != nil && c.Task == nil && c.Swept < c.Undo && (oldest == nil || c.Swept < oldest.Undo)
}

// Sweep deletes some of those rows.
func (s *Store) Sweep(oldest *Mark) {
	for n := 0; n < stepRows && s.Catalog.CanSweep(oldest); n++ {
		s.Catalog.Swept++
		s.write(sharding.Row{Key: undoKey(s.Catalog.Swept)})
	}
}
