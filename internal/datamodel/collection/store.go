package collection

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Store reads and changes the rows of an entity's collections while one record is being built. Its reads see its own
// changes. If it has changed anything, the caller adds the row of the Catalog to the record.
type Store struct {
	Catalog *Catalog
	Rows    keeper.Selector    // has all earlier records
	Write   func(sharding.Row) // adds a row to the record

	Projector keeper.Projector     // may be nil
	Applied   []keeper.EntryChange // for the Projector, in order
	Projected int                  // the bytes that it adds for those; the caller may reset it

	seen keeper.Overlay // the rows that were written, or read by their keys
}

// Change is a write, and the entry that it replaces.
type Change struct {
	contract.Write
	Old []byte // nil: there was none

	rowKey    []byte
	stamp     uint64 // of Old
	projected int    // bytes that indexes and feeds add for it
}

var (
	errWritesTooMuch = LimitError(fmt.Sprintf("the turn writes more than %d entries or 4 MiB of its collections: use "+
		"several commands", contract.MaxTurnWrites))
	errReplacesTooMuch = LimitError("the turn replaces or deletes more than 4 MiB of its collections: use several " +
		"commands")
	errTooManyCollections = LimitError(fmt.Sprintf("the entity would have more than %d collections: use one "+
		"collection, and prefixes in its keys", contract.MaxCollections))
)

func (s *Store) write(r sharding.Row) {
	s.seen.Write(r)
	s.Write(r)
}

// Read returns the entries that n describes, until they have about so many bytes. more reports that it has stopped at
// a limit. Keys must be sorted and distinct.
func (s *Store) Read(n contract.Need, size int) (items []contract.Item, more bool, err error) {
	if s.Catalog.count(n.Collection) == 0 { // its rows may still await their deletion
		return nil, false, nil
	}
	var rows []sharding.Row
	if n.Keys != nil {
		keys := make([][]byte, len(n.Keys))
		for i, key := range n.Keys {
			keys[i] = RowKey(n.Collection, key)
		}
		rows, more, err = s.lookUp(keys, size)
	} else {
		q := keeper.Query{
			From: RowKey(n.Collection, n.From), To: RowKey(n.Collection, n.To), Reverse: n.Reverse,
			Limit: n.Limit, Bytes: size,
		}
		if n.To == "" {
			q.To[len(q.To)-1]++
		}
		rows, err = s.seen.Select(s.Rows, q)
		more = q.Full(rows)
	}
	for _, r := range rows {
		entry, _ := EntryIn(r)
		items = append(items, contract.Item{Key: entry.Key, Value: entry.Value})
	}
	return items, more, err
}

// lookUp reads rows by their keys, and remembers them for a write that follows. more reports that their values have at
// least size bytes, and that some may be missing.
func (s *Store) lookUp(keys [][]byte, size int) (rows []sharding.Row, more bool, err error) {
	if len(keys) == 0 {
		return nil, false, nil
	}
	q := keeper.Query{Keys: keys, Limit: len(keys) + 1, Bytes: size + len(keys)*binary.MaxVarintLen64}
	rows, err = s.seen.Select(s.Rows, q)
	if err != nil || q.Full(rows) {
		return rows, err == nil, err
	}
	rest := rows
	for _, key := range keys {
		s.seen.Write(sharding.Row{Key: key, Value: take(&rest, key)})
	}
	return rows, false, nil
}

// take removes the first row and returns its value, if it has the key.
func take(rows *[]sharding.Row, key []byte) []byte {
	value := keeper.ValueOf(key, *rows)
	if value != nil {
		*rows = (*rows)[1:]
	}
	return value
}

// Prepare checks the writes of a turn, which are sorted and distinct, and returns those that change something. It
// changes nothing itself. If it has succeeded, calling it again reads nothing.
func (s *Store) Prepare(writes []contract.Write) ([]Change, error) {
	size := 0
	for _, w := range writes {
		if len(w.Value) > contract.MaxValue {
			return nil, LimitError(fmt.Sprintf("an entry of %s has %d bytes, and the limit is %d: divide it among "+
				"several keys", w.Collection, len(w.Value), contract.MaxValue))
		}
		size += len(w.Key) + len(w.Value)
	}
	if len(writes) > contract.MaxTurnWrites || size > contract.MaxTurnBytes {
		return nil, errWritesTooMuch
	}
	changes, err := s.compare(writes)
	if err == nil {
		_, err = s.project(changes)
	}
	switch {
	case err != nil || len(changes) == 0:
		return nil, err
	case s.Catalog.Task != nil:
		return nil, s.Catalog.Busy()
	case slices.ContainsFunc(changes, func(c Change) bool { return s.Catalog.count(c.Collection) == 0 }):
		after := Catalog{Sizes: slices.Clone(s.Catalog.Sizes)}
		for _, c := range changes {
			after.account(c)
		}
		if len(after.Sizes) > contract.MaxCollections {
			return nil, errTooManyCollections
		}
	}
	return changes, nil
}

// compare reads the entries that some writes replace.
func (s *Store) compare(writes []contract.Write) ([]Change, error) {
	changes := make([]Change, len(writes))
	var keys [][]byte
	for i, w := range writes {
		w.Value = contract.OneLine(w.Value)
		changes[i] = Change{Write: w, rowKey: RowKey(w.Collection, w.Key)}
		if s.Catalog.count(w.Collection) > 0 {
			keys = append(keys, changes[i].rowKey)
		}
	}
	rows, more, err := s.lookUp(keys, contract.MaxTurnBytes+1)
	if err != nil {
		return nil, err
	}
	size := 0
	for i := range changes {
		c := &changes[i]
		c.stamp, c.Old = cutStamp(take(&rows, c.rowKey))
		size += len(c.Old)
	}
	if more || size > contract.MaxTurnBytes {
		return nil, errReplacesTooMuch
	}
	return slices.DeleteFunc(changes, func(c Change) bool { return bytes.Equal(c.Old, c.Value) }), nil
}

// RecordBytes returns an upper bound on what some changes add to the record of an entity with an ID.
func RecordBytes(changes []Change, id string) (size int) {
	for _, c := range changes {
		size += len(id) + 2*len(c.rowKey) + len(c.Value) + len(c.Old) + 2*undoOverhead + c.projected
	}
	if size > 0 {
		size += size/undoRowBytes*(len(id)+undoOverhead) + maxCatalogBytes
	}
	return size
}

const maxCatalogBytes = 16 << 10

// Apply makes prepared changes. saved is the mark of the latest saved state, or nil if there is none. Every change of
// an entry's row passes through here, including those of a Task.
func (s *Store) Apply(changes []Change, saved *Mark) {
	log := undoWriter{store: s, saved: saved}
	for _, c := range changes {
		row, stamp := sharding.Row{Key: c.rowKey}, log.add(c)
		if c.Value != nil {
			row.Value = binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32+len(c.Value)), stamp)
			row.Value = append(row.Value, c.Value...)
		}
		s.write(row)
		s.Applied, s.Projected = append(s.Applied, c.entryChange()), s.Projected+c.projected
		if !s.Catalog.Clearing() {
			s.Catalog.account(c)
		}
	}
	log.flush()
}

// Memory holds the collections of an entity in memory, without a history. The zero value is empty.
type Memory struct {
	catalog Catalog
	rows    keeper.Table
}

// Store returns a store for one call of a service.
func (m *Memory) Store() *Store {
	return &Store{Catalog: &m.catalog, Rows: &m.rows, Write: m.rows.Write}
}

// Apply makes the writes of a turn, which are sorted and distinct, or returns a LimitError.
func (m *Memory) Apply(writes []contract.Write) error {
	s := m.Store()
	changes, err := s.Prepare(writes)
	s.Apply(changes, nil)
	return err
}
