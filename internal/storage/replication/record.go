package replication

import (
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/sharding"
)

// Place identifies a shard of a type.
type Place struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Shard sharding.ShardID  `cbor:"1,keyasint"`
}

// String returns the place as messages to users name it.
func (p Place) String() string { return fmt.Sprintf("shard %d of %s", p.Shard, p.Type) }

// Position is the index of a record in its shard's log. The first record has position 1.
type Position uint64

// Row is a value under a key of an entity. A nil value deletes the row. The entity "", which is not a valid ID, has
// the rows of the shard itself.
type Row struct {
	Entity string `cbor:"0,keyasint"`
	Key    []byte `cbor:"1,keyasint"`
	Value  []byte `cbor:"2,keyasint"`
}

// Term is a period in which one owner appends to the log. An owner whose disk has failed may have lost records, and
// would reuse their positions. So it begins a new term within its epoch, with a higher Turn.
type Term struct {
	Epoch sharding.Epoch `cbor:"0,keyasint"`
	Turn  uint64         `cbor:"1,keyasint,omitempty"`
}

// Less reports whether t precedes o.
func (t Term) Less(o Term) bool { return t.Epoch < o.Epoch || t.Epoch == o.Epoch && t.Turn < o.Turn }

// Mark identifies a record and, by its hash, all records before it.
type Mark struct {
	At   Position `cbor:"0,keyasint"`
	Hash uint64   `cbor:"1,keyasint"`
}

// Record has the changes of one write, which are atomic. The first record of a term has no rows.
type Record struct {
	Mark Mark  `cbor:"0,keyasint"`
	Term Term  `cbor:"1,keyasint"`
	Rows []Row `cbor:"2,keyasint,omitempty"`

	offset int64 // see log.offset; it is neither stored nor sent
}

// HasRows reports whether the record changes anything.
func (r Record) HasRows() bool { return len(r.Rows) > 0 }

// next returns the mark of the record that follows m.
func (m Mark) next(t Term, rows []Row) Mark {
	return Mark{At: m.At + 1, Hash: sum(m.Hash, uint64(t.Epoch), t.Turn, rows)}
}

// sum hashes three numbers and rows.
func sum(a, b, c uint64, rows []Row) uint64 {
	var d xxhash.Digest
	d.Reset()
	buf := appendNumbers(make([]byte, 0, 256), a, b, c)
	_, _ = d.Write(buf)
	for _, r := range rows {
		value := uint64(len(r.Value)) + 1
		if r.Value == nil {
			value = 0
		}
		buf = append(appendNumbers(buf[:0], uint64(len(r.Entity)), uint64(len(r.Key)), value), r.Entity...)
		_, _ = d.Write(append(buf, r.Key...))
		_, _ = d.Write(r.Value)
	}
	return d.Sum64()
}

func appendNumbers(buf []byte, a, b, c uint64) []byte {
	return littleEndian.AppendUint64(littleEndian.AppendUint64(littleEndian.AppendUint64(buf, a), b), c)
}

var littleEndian = binary.LittleEndian

// Size returns the bytes of rows, including their IDs and keys.
func Size(rows []Row) (bytes int64) {
	for _, r := range rows {
		bytes += int64(len(r.Entity) + len(r.Key) + len(r.Value))
	}
	return bytes
}
