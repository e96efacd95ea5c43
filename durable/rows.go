package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"unique"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// What an entity keeps are rows. The first byte of a key says what a row is. Values are CBOR with integer keys, so
// that fields can be added; only the state itself is as its type says.
//
//	a name             an alarm
//	c                  the catalog of its collections; see package collection
//	h                  the list of saved states; see past.go
//	k client, seq (8)  an idempotency record; read on demand
//	l                  entityLog.entryBits, after the first append; older releases refuse an entity with this row
//	m                  meta
//	o number (8)       a Send or an effect that is not finished
//	r                  1 once a reply was chained (reply_delta.go); older releases refuse an entity with this row
//	s                  the version of the state's type (uvarint), then the state
//	t number (1)       a delta of the state (delta.go); older releases refuse an entity with this row
//	v                  batchFormat or serviceFormat; older releases refuse an entity with this row
//	0xff number (8)    an event or an entry of the log; those after the stored state are read by Load
//	0xff c, 0xff d     the entries of its collections, and their undo log; read on demand
//	0xff h number (8)  a saved state, as the row s had it; read on demand
//	0xff p sender      what a sender has delivered; read on demand
//
// The rows v and 0xff p are written only once cluster version 4 is active, l once version 8 is, h once version 9
// is, and c, r and t once version 10 is.
const (
	rowAlarm   = 'a'
	rowCatalog = 'c'
	rowPast    = 'h'
	rowRecord  = 'k'
	rowLog     = 'l'
	rowMeta    = 'm'
	rowOpen    = 'o'
	rowLinks   = 'r'
	rowState   = 's'
	rowDelta   = 't'
	rowFormat  = 'v'
	rowEvent   = sharding.Aside

	batchFormat   = 1
	serviceFormat = 2 // like batchFormat, but the state and the messages are a service's
)

func (k *kind) format() byte {
	if k.service {
		return serviceFormat
	}
	return batchFormat
}

// rowDecoding reads Drover's own rows and messages. Entity ids in them may be any bytes.
var rowDecoding = func() cbor.DecMode {
	m, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// meta is written with every record. It outlives the entity's state, since numbers are never used again.
type meta struct {
	Now  int64  `cbor:"0,keyasint,omitempty"` // ns since 1970, of the latest record: time never goes back
	Next uint64 `cbor:"1,keyasint,omitempty"` // number of the next thing that is sent, or alarm
	// Numbers of events, which have no gaps.
	Event  uint64 `cbor:"2,keyasint,omitempty"` // the latest
	Stated uint64 `cbor:"3,keyasint,omitempty"` // the latest that the state includes
	Over   uint64 `cbor:"4,keyasint,omitempty"` // the latest that nobody needs any more
	Swept  uint64 `cbor:"5,keyasint,omitempty"` // the latest that has been taken away
	Born   int64  `cbor:"6,keyasint,omitempty"` // ns since 1970, of the first record
	// Releases before cluster version 4 drop the following fields.
	Epoch   sharding.Epoch `cbor:"7,keyasint,omitempty"`  // the highest under which it has made a Send
	Deleted uint64         `cbor:"8,keyasint,omitempty"`  // answers up to this number are discarded
	Expire  int64          `cbor:"9,keyasint,omitempty"`  // when expired idempotency records are next removed
	Keyed   int64          `cbor:"10,keyasint,omitempty"` // when the latest of those was written
	Whole   uint64         `cbor:"11,keyasint,omitempty"` // 1 once a state without unknown fields was written
}

// row writes what rowOf would, without reflection, since every record has this row.
func (m *meta) row() sharding.Row {
	if min(m.Now, m.Born, m.Expire, m.Keyed) < 0 {
		return rowOf([]byte{rowMeta}, m)
	}
	b := append(make([]byte, 0, 64), majorMap<<5)
	for key, n := range [...]uint64{
		uint64(m.Now), m.Next, m.Event, m.Stated, m.Over, m.Swept, uint64(m.Born),
		uint64(m.Epoch), m.Deleted, uint64(m.Expire), uint64(m.Keyed), m.Whole,
	} {
		b = appendField(b, byte(key), n)
	}
	return sharding.Row{Key: []byte{rowMeta}, Value: b}
}

// appendField adds a number to an encoded map of fewer than 23 entries, unless it is 0.
func appendField(b []byte, key byte, n uint64) []byte {
	if n == 0 {
		return b
	}
	b[0]++ // the head counts the entries
	return codec.AppendHead(append(b, key), codec.MajorUint, n)
}

// storedMeta is the meta row. Older releases drop the fields of the lineage, which is then unknown.
type storedMeta struct {
	meta
	Written  int64           `cbor:"12,keyasint,omitempty"`
	Release  string          `cbor:"13,keyasint,omitempty"`
	Unsaved  releaseSet      `cbor:"14,keyasint,omitempty"`
	Revision keeper.Revision `cbor:"15,keyasint,omitempty"`
	Origin   uint64          `cbor:"16,keyasint,omitempty"`
	FoldAt   int64           `cbor:"17,keyasint,omitempty"`
	Edited   int64           `cbor:"18,keyasint,omitempty"`
}

// metaRow writes what rowOf would for a storedMeta.
func (e *entity) metaRow() sharding.Row {
	r := e.meta.row()
	l := e.history.current()
	r.Value = appendField(r.Value, 12, uint64(max(l.written, 0)))
	if l.release != "" {
		r.Value[0]++ // the head counts the entries
		r.Value = appendText(append(r.Value, 13), l.release)
	}
	r.Value = appendField(r.Value, 14, uint64(l.unsaved))
	r.Value = appendField(r.Value, 15, uint64(l.revision))
	r.Value = appendField(r.Value, 16, l.origin)
	r.Value = appendField(r.Value, 17, uint64(max(e.foldAt, 0)))
	r.Value = appendField(r.Value, 18, uint64(l.edited))
	return r
}

func (e *entity) decodeMeta(value []byte) error {
	var m storedMeta
	err := rowDecoding.Unmarshal(value, &m)
	e.meta = m.meta
	if m.FoldAt != 0 {
		e.ownExtras().foldAt = m.FoldAt
	}
	if m != (storedMeta{meta: m.meta, FoldAt: m.FoldAt}) {
		e.history.loadLineage(lineage{
			written: m.Written, release: unique.Make(m.Release).Value(),
			unsaved: m.Unsaved, revision: m.Revision, origin: m.Origin, edited: m.Edited,
		})
	}
	return err
}

func keyOf(what byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{what}, number)
}

func numberIn(key []byte) (uint64, error) {
	if len(key) != 9 {
		return 0, fmt.Errorf("the key %x has no number", key)
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// rowOf makes a row of a value that always can be encoded.
func rowOf(key []byte, v any) sharding.Row { return sharding.Row{Key: key, Value: encodeOwn(v)} }

func encodeOwn(v any) []byte {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("durable: " + err.Error()) // our own types
	}
	return b
}

func gone(key []byte) sharding.Row { return sharding.Row{Key: key} }

// versioned is a value behind the version of its type.
func versioned(version int, b []byte) []byte {
	var head [binary.MaxVarintLen64]byte
	return bytes.Join([][]byte{binary.AppendUvarint(head[:0], uint64(version)), b}, nil) // it does not zero the result
}

func openVersioned(b []byte) (version int, rest []byte, err error) {
	v, used := binary.Uvarint(b)
	if bytes.HasPrefix(b, []byte(brokenChain)) {
		return 0, nil, errors.New("its deltas are damaged: put or revert its state")
	}
	if used <= 0 || v > maxVersion {
		return 0, nil, fmt.Errorf("it has no version")
	}
	return int(v), b[used:], nil
}

const maxVersion = 1 << 30

// number allocates the number of a new Send, effect or alarm.
func (m *meta) number() uint64 {
	m.Next++
	return m.Next
}
