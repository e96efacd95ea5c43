package protocol

import (
	"math"
	"unicode/utf8"

	"github.com/droverhq/drover/sharding"
)

// Each node reads two records for each shard that moves, and each server the move itself. The library goes through
// them by reflection, and through each incarnation byte by byte. So the usual ones are read here. Whatever differs from
// them in any way is left to the library, which also words all errors.

// The types as the library sees them, without their methods.
type (
	plainRecord ShardRecord
	plainMove   Move
)

// UnmarshalCBOR implements cbor.Unmarshaler.
func (s *ShardRecord) UnmarshalCBOR(b []byte) error {
	if usual, ok := usualRecord(b); ok {
		*s = usual
		return nil
	}
	return decMode.Unmarshal(b, (*plainRecord)(s))
}

// UnmarshalCBOR implements cbor.Unmarshaler.
func (m *Move) UnmarshalCBOR(b []byte) error {
	if usual, ok := usualMove(b); ok {
		*m = usual
		return nil
	}
	return decMode.Unmarshal(b, (*plainMove)(m))
}

func usualRecord(b []byte) (ShardRecord, bool) {
	r := readFields(b)
	s := ShardRecord{
		Shard:   sharding.ShardID(r.number(0, math.MaxUint32)),
		State:   ShardState(r.number(1, math.MaxUint8)),
		Owner:   r.member(2),
		Epoch:   sharding.Epoch(r.number(3, math.MaxUint64)),
		Granted: r.number(4, math.MaxUint64),
		Target:  r.member(5),
		Source:  r.member(6),
		Chain:   sharding.Epoch(r.number(7, math.MaxUint64)),
		Copies:  r.copies(8),
		Awaits:  r.store(9),
		Split:   SplitState(r.number(10, math.MaxUint8)),
	}
	if r.has(11) {
		s.Name = r.text()
	}
	s.Paused, s.Starting = r.flag(12), r.flag(13)
	return s, r.done()
}

func usualMove(b []byte) (Move, bool) {
	r := readFields(b)
	m := Move{
		Shard:  sharding.ShardID(r.number(0, math.MaxUint32)),
		From:   r.member(1),
		Epoch:  sharding.Epoch(r.number(2, math.MaxUint64)),
		Target: r.member(3),
	}
	if r.has(4) {
		m.Reason = r.text()
	}
	return m, r.done()
}

// The major types of CBOR (RFC 8949) that these have.
const (
	majorNumber = 0
	majorBytes  = 2
	majorText   = 3
	majorArray  = 4
	majorMap    = 5

	cborTrue    = 0xf5
	usualStores = 16 // in a list, at most
)

// fieldReader reads a map whose keys are small numbers in ascending order. A field that is missing is zero.
type fieldReader struct {
	in      dataReader
	fields  uint64 // that are yet to be read
	unusual bool
}

func readFields(b []byte) fieldReader {
	r := fieldReader{in: dataReader{b: b}}
	r.fields = r.head(majorMap)
	return r
}

// done says that all fields have been read, and that they were as usual.
func (r *fieldReader) done() bool {
	return r.fields == 0 && r.in.left() == 0 && r.in.err == nil && !r.unusual
}

func (r *fieldReader) expect(usual bool) { r.unusual = r.unusual || !usual }

// has reads the next key, if it is this one.
func (r *fieldReader) has(key byte) bool {
	if r.fields == 0 || r.in.left() == 0 || r.in.b[r.in.at] != key {
		return false
	}
	r.fields--
	r.in.at++
	return true
}

// head reads the number that an item begins with: it is in the first byte, or in the 1, 2, 4 or 8 bytes after it.
func (r *fieldReader) head(major byte) (n uint64) {
	first := r.in.byte()
	short := first & 0x1f
	r.expect(first>>5 == major && short < 28)
	if short < 24 {
		return uint64(short)
	}
	for range 1 << (short - 24) {
		n = n<<8 | uint64(r.in.byte())
	}
	return n
}

func (r *fieldReader) number(key byte, most uint64) (n uint64) {
	if r.has(key) {
		n = r.head(majorNumber)
		r.expect(n <= most)
	}
	return n
}

func (r *fieldReader) text() string {
	n := r.head(majorText)
	if n > uint64(r.in.left()) {
		r.in.fail(errShort)
		return ""
	}
	text := r.in.b[r.in.at:][:n]
	r.in.at += len(text)
	r.expect(utf8.Valid(text))
	return string(text)
}

func (r *fieldReader) member(key byte) (m sharding.Member) {
	if r.has(key) {
		r.expect(r.head(majorMap) == 2 && r.in.byte() == 0)
		m.Node = sharding.NodeID(r.text())
		r.expect(r.in.byte() == 1)
		m.Incarnation = r.incarnation()
	}
	return m
}

func (r *fieldReader) incarnation() sharding.Incarnation {
	r.expect(r.head(majorBytes) == uint64(len(sharding.Incarnation{})))
	return r.in.incarnation()
}

func (r *fieldReader) store(key byte) (store sharding.Incarnation) {
	if r.has(key) {
		store = r.incarnation()
	}
	return store
}

func (r *fieldReader) stores(key byte) []sharding.Incarnation {
	if !r.has(key) {
		return nil
	}
	n := r.head(majorArray)
	r.expect(n <= usualStores)
	stores := make([]sharding.Incarnation, min(n, usualStores))
	for i := range stores {
		stores[i] = r.incarnation()
	}
	return stores
}

func (r *fieldReader) flag(key byte) bool {
	set := r.has(key)
	r.expect(!set || r.in.byte() == cborTrue)
	return set
}

func (r *fieldReader) copies(key byte) *Copies {
	if !r.has(key) {
		return nil
	}
	outer := r.fields
	r.fields = r.head(majorMap)
	c := &Copies{
		Set:       r.stores(0),
		Number:    r.number(1, math.MaxUint64),
		Standby:   r.store(2),
		Target:    r.store(3),
		Task:      r.number(4, math.MaxUint64),
		Life:      r.number(5, math.MaxUint64),
		Second:    r.store(6),
		Min:       uint8(r.number(7, math.MaxUint8)),
		Former:    r.stores(8),
		Fresh:     r.flag(9),
		Preferred: r.store(10),
	}
	r.expect(r.fields == 0)
	r.fields = outer
	return c
}
