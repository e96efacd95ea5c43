package keeper

import (
	"bytes"

	"github.com/google/btree"

	"github.com/droverhq/drover/sharding"
)

// Table holds the rows of one entity in memory, and implements the reads of Host. The zero value is empty.
type Table struct{ rows *btree.BTreeG[sharding.Row] }

func (t *Table) tree() *btree.BTreeG[sharding.Row] {
	if t.rows == nil {
		less := func(a, b sharding.Row) bool { return bytes.Compare(a.Key, b.Key) < 0 }
		t.rows = btree.NewWithFreeListG(16, less, btree.NewFreeListG[sharding.Row](0))
	}
	return t.rows
}

// Write stores a row, or deletes it if its value is nil.
func (t *Table) Write(r sharding.Row) {
	if r.Value == nil {
		t.tree().Delete(r)
	} else {
		t.tree().ReplaceOrInsert(r)
	}
}

// Rows implements Host.
func (t *Table) Rows(from []byte, limit int) (rows []sharding.Row, err error) {
	if t.rows == nil {
		return nil, nil
	}
	t.rows.AscendGreaterOrEqual(sharding.Row{Key: from}, func(r sharding.Row) bool {
		if IsAside(r.Key) && !IsAside(from) {
			return false
		}
		rows = append(rows, r)
		return len(rows) != limit
	})
	return rows, nil
}

// Row implements Host.
func (t *Table) Row(key []byte) ([]byte, error) { return Lookup(t.Rows, key) }

// Lookup returns the value under any key, or nil. read is a Reader.Rows.
func Lookup(read func([]byte, int) ([]sharding.Row, error), key []byte) ([]byte, error) {
	rows, err := read(key, 1)
	return ValueOf(key, rows), err
}

// IsAside reports whether a key begins with sharding.Aside.
func IsAside(key []byte) bool { return len(key) > 0 && key[0] == sharding.Aside }

// ValueOf returns the value of the first row if it has the key, and otherwise nil.
func ValueOf(key []byte, rows []sharding.Row) []byte {
	if len(rows) == 0 || !bytes.Equal(rows[0].Key, key) {
		return nil
	}
	return rows[0].Value
}
