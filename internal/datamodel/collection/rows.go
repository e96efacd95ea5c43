package collection

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// The rows of collections:
//
//	c                       the Catalog
//	0xff c name 0x00 key    an entry: its stamp (uvarint; see undo.go), then its value as one line of JSON
//	0xff d number (8)       a row of the undo log

// Catalog is all that an entity has in memory of its collections. It outlives the entity's deletion.
type Catalog struct {
	Sizes []Size `cbor:"0,keyasint,omitempty"` // of the collections that have entries, by name
	Sum   uint64 `cbor:"1,keyasint,omitempty"` // of the hashes of all entries
	// The undo log has the rows after Swept, up to and including Undo.
	Undo  uint64 `cbor:"2,keyasint,omitempty"`
	Swept uint64 `cbor:"3,keyasint,omitempty"`
	Task  *Task  `cbor:"4,keyasint,omitempty"`
}

// Size describes one collection.
type Size = keeper.CollectionSize

// DecodeCatalog reads the row under keeper.CatalogKey.
func DecodeCatalog(value []byte) (*Catalog, error) {
	c := &Catalog{}
	if err := cbor.Unmarshal(value, c); err != nil {
		return nil, err
	}
	return c, nil
}

// Row returns the row of the catalog.
func (c *Catalog) Row() sharding.Row {
	return sharding.Row{Key: []byte(keeper.CatalogKey), Value: encode(c)}
}

func encode(v any) []byte {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("collection: " + err.Error()) // it has only bytes and numbers
	}
	return b
}

func (c *Catalog) find(name string) (int, bool) {
	return slices.BinarySearchFunc(c.Sizes, name, func(s Size, name string) int { return cmp.Compare(s.Name, name) })
}

func (c *Catalog) count(name string) int {
	if i, found := c.find(name); found {
		return c.Sizes[i].Count
	}
	return 0
}

// account updates the sizes and the sum for a change.
func (c *Catalog) account(change Change) {
	i, found := c.find(change.Collection)
	if !found {
		c.Sizes = slices.Insert(c.Sizes, i, Size{Name: change.Collection})
	}
	s, seed := &c.Sizes[i], xxhash.Sum64(change.rowKey)
	if old := change.Old; old != nil {
		s.Count, s.Bytes, c.Sum = s.Count-1, s.Bytes-int64(len(change.Key)+len(old)), c.Sum-hash(seed, old)
	}
	if value := change.Value; value != nil {
		s.Count, s.Bytes, c.Sum = s.Count+1, s.Bytes+int64(len(change.Key)+len(value)), c.Sum+hash(seed, value)
	}
	if s.Count == 0 {
		c.Sizes = slices.Delete(c.Sizes, i, i+1)
	}
}

func hash(seed uint64, value []byte) uint64 {
	var d xxhash.Digest
	d.ResetWithSeed(seed)
	_, _ = d.Write(value) // it never fails
	return d.Sum64()
}

// RowKey returns the key of an entry's row.
func RowKey(name, key string) []byte { return []byte(keeper.EntryPrefix + name + "\x00" + key) }

// EntryIn returns the entry in a row, or the deletion of one. ok is false for any other row.
func EntryIn(r sharding.Row) (entry contract.Write, ok bool) {
	rest, ok := bytes.CutPrefix(r.Key, []byte(keeper.EntryPrefix))
	if !ok {
		return entry, false
	}
	name, key, ok := bytes.Cut(rest, []byte{0})
	_, value := cutStamp(r.Value)
	return contract.Write{Collection: string(name), Key: string(key), Value: value}, ok
}

func cutStamp(row []byte) (stamp uint64, value []byte) {
	stamp, used := binary.Uvarint(row)
	return stamp, row[max(used, 0):]
}

func undoKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(keeper.UndoPrefix), number)
}
