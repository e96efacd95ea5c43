package pebblestore

import (
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
)

// maxReusedRecord is the most memory that a record leaves to the next.
const maxReusedRecord = 1 << 20

// putRecord writes a record under a key of its own. Each replica does that for every record above maxLogged.
func (w *writing) putRecord(p place, r *replication.Record) {
	value := appendRecord(w.db.record[:0], r)
	must(w.batch.Set(p.record(r.Mark.At), value, nil)) // it copies the value
	if cap(value) <= maxReusedRecord {
		w.db.record = value
	}
}

// appendRecord appends what replication.Encode returns, without reflection and without a buffer of its own.
func appendRecord(b []byte, r *replication.Record) []byte {
	fields := byte(2)
	if r.HasRows() {
		fields++
	}
	b = append(b, protocol.VersionOfCopies, codec.MajorMap|fields, 0, codec.MajorMap|2)
	b = appendNumberField(appendNumberField(b, 0, uint64(r.Mark.At)), 1, r.Mark.Hash)
	if r.Term.Turn == 0 {
		b = appendNumberField(append(b, 1, codec.MajorMap|1), 0, uint64(r.Term.Epoch))
	} else {
		b = appendNumberField(append(b, 1, codec.MajorMap|2), 0, uint64(r.Term.Epoch))
		b = appendNumberField(b, 1, r.Term.Turn)
	}
	if r.HasRows() {
		b = codec.AppendHead(append(b, 2), codec.MajorList, uint64(len(r.Rows)))
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		b = codec.AppendHead(append(b, codec.MajorMap|3, 0), codec.MajorBytes, uint64(len(row.Entity)))
		b = appendBytesField(appendBytesField(append(b, row.Entity...), 1, row.Key), 2, row.Value)
	}
	return b
}

func appendNumberField(b []byte, key byte, n uint64) []byte {
	return codec.AppendHead(append(b, key), codec.MajorUint, n)
}

// appendBytesField keeps nil, which deletes a row, apart from an empty value.
func appendBytesField(b []byte, key byte, value []byte) []byte {
	if value == nil {
		return append(b, key, codec.Null)
	}
	return append(codec.AppendHead(append(b, key), codec.MajorBytes, uint64(len(value))), value...)
}
