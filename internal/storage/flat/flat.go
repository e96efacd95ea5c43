// Package flat is the binary encoding of replication: frames between nodes, and the records
// and heads in the embedded store's node log. Every write is encoded once for each replica's disk and each peer, so
// the encoding uses no reflection, and decoding allocates per message and record instead of per row.
//
// Numbers are uvarints, except hashes and lineages (8 bytes, little-endian). Byte strings have their length first.
//
//	term    epoch, turn
//	mark    position, hash
//	rows    count; for each: entity, key, value. The entity and the value have their length plus one: 0 stands for
//	        the previous row's entity, and for a deletion.
//	record  mark, term, rows
//	head    term, applied mark, flags, whole, life, number, lineage
package flat

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// ErrMalformed is the error of bytes that no encoder has written.
var ErrMalformed = errors.New("malformed replication data")

// The fewest bytes that an item takes. They bound what a count can make a Reader allocate.
const (
	minRow    = 3
	minRecord = 12
)

func appendBytes[T ~string | ~[]byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func appendTerm(b []byte, t replication.Term) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(t.Epoch)), t.Turn)
}

func appendMark(b []byte, m replication.Mark) []byte {
	return binary.LittleEndian.AppendUint64(binary.AppendUvarint(b, uint64(m.At)), m.Hash)
}

func appendFlags(b []byte, flags ...bool) []byte {
	var all byte
	for i, set := range flags {
		if set {
			all |= 1 << i
		}
	}
	return append(b, all)
}

func appendRows(b []byte, rows []replication.Row) []byte {
	b = binary.AppendUvarint(b, uint64(len(rows)))
	entity := ""
	for i := range rows {
		r := &rows[i]
		if r.Entity == entity {
			b = append(b, 0)
		} else {
			b, entity = append(binary.AppendUvarint(b, uint64(len(r.Entity))+1), r.Entity...), r.Entity
		}
		if b = appendBytes(b, r.Key); r.Value == nil {
			b = append(b, 0)
		} else {
			b = append(binary.AppendUvarint(b, uint64(len(r.Value))+1), r.Value...)
		}
	}
	return b
}

// AppendRecords appends a count and that many records.
func AppendRecords(b []byte, records []replication.Record) []byte {
	b = binary.AppendUvarint(b, uint64(len(records)))
	for i := range records {
		r := &records[i]
		b = appendRows(appendTerm(appendMark(b, r.Mark), r.Term), r.Rows)
	}
	return b
}

// AppendHead appends a replica's head.
func AppendHead(b []byte, h *replication.Head) []byte {
	b = appendFlags(appendMark(appendTerm(b, h.Term), h.Applied), h.Filling, h.Corrupt, h.Lags)
	b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, uint64(h.CompleteAt)), h.Life), h.Number)
	return binary.LittleEndian.AppendUint64(b, uint64(h.Lineage))
}

// Reader decodes values in sequence. Keys and values of rows share its input. After an error it returns zero values.
type Reader struct {
	rest     []byte
	failed   bool
	rowBytes int64 // the size of the rows read so far
}

// NewReader returns a Reader of b.
func NewReader(b []byte) Reader { return Reader{rest: b} }

// More reports whether input is left.
func (r *Reader) More() bool { return len(r.rest) > 0 }

// Err returns ErrMalformed if a value could not be read.
func (r *Reader) Err() error {
	if r.failed {
		return ErrMalformed
	}
	return nil
}

func (r *Reader) fail() { r.rest, r.failed = nil, true }

// Number reads a uvarint.
func (r *Reader) Number() uint64 {
	if b := r.rest; len(b) > 0 && b[0] < 0x80 { // most have one byte
		r.rest = b[1:]
		return uint64(b[0])
	}
	n, used := binary.Uvarint(r.rest)
	if used <= 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[used:]
	return n
}

// Count reads the number of the items that follow, each of which takes at least size bytes.
func (r *Reader) Count(size int) int {
	n := r.Number()
	if n > uint64(len(r.rest)/size) {
		r.fail()
		return 0
	}
	return int(n)
}

func (r *Reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.fail()
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *Reader) bytes() []byte { return r.take(r.Number()) }

func (r *Reader) fixed() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// flags sets those of its arguments whose bits are set.
func (r *Reader) flags(flags ...*bool) {
	b := r.take(1)
	if b == nil || b[0]>>len(flags) != 0 {
		r.fail()
		return
	}
	for set := b[0]; set != 0; set &= set - 1 {
		*flags[bits.TrailingZeros8(set)] = true
	}
}

func (r *Reader) term() replication.Term {
	return replication.Term{Epoch: sharding.Epoch(r.Number()), Turn: r.Number()}
}

func (r *Reader) mark() replication.Mark {
	return replication.Mark{At: replication.Position(r.Number()), Hash: r.fixed()}
}

func (r *Reader) rows() []replication.Row {
	n := r.Count(minRow)
	if n == 0 {
		return nil
	}
	rows, entity := make([]replication.Row, n), ""
	for i := range rows {
		if size := r.Number(); size > 0 {
			entity = string(r.take(size - 1))
		}
		rows[i].Entity, rows[i].Key = entity, r.bytes()
		if size := r.Number(); size > 0 {
			rows[i].Value = r.take(size - 1)
		}
		r.rowBytes += int64(len(entity) + len(rows[i].Key) + len(rows[i].Value))
	}
	return rows
}

// Records reads what AppendRecords wrote.
func (r *Reader) Records() []replication.Record {
	n := r.Count(minRecord)
	if n == 0 {
		return nil
	}
	records := make([]replication.Record, n)
	for i := range records {
		records[i] = replication.Record{Mark: r.mark(), Term: r.term(), Rows: r.rows()}
	}
	return records
}

// Head reads what AppendHead wrote.
func (r *Reader) Head() *replication.Head {
	h := &replication.Head{Term: r.term(), Applied: r.mark()}
	r.flags(&h.Filling, &h.Corrupt, &h.Lags)
	h.CompleteAt, h.Life, h.Number = replication.Position(r.Number()), r.Number(), r.Number()
	h.Lineage = replication.Lineage(r.fixed())
	return h
}
