package durable

import (
	"encoding/binary"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/sharding"
)

// What an entity keeps are rows. The first byte of a key says what a row is. Values are CBOR with integer keys, so
// that fields can be added; only the state itself is as its type says.
//
//	m                  meta: see below
//	s                  the version of the state's type (uvarint), then the state
//	k client, seq (8)  a request that was answered
//	a name             an alarm
//	o number (8)       something that was sent or started, and has not ended
//	0xff number (8)    an event. It lies aside: those since the latest state are read when the entity is made
const (
	rowMeta  = 'm'
	rowState = 's'
	rowKnown = 'k'
	rowAlarm = 'a'
	rowOpen  = 'o'
	rowEvent = sharding.Aside
)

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
}

// row writes what rowOf would, without reflection, since every record has this row.
func (m *meta) row() sharding.Row {
	if m.Now < 0 || m.Born < 0 {
		return rowOf([]byte{rowMeta}, m)
	}
	const majorUint = 0
	b := append(make([]byte, 0, 32), majorMap<<5)
	for key, n := range [...]uint64{uint64(m.Now), m.Next, m.Event, m.Stated, m.Over, m.Swept, uint64(m.Born)} {
		if n != 0 {
			b[0]++ // the head counts the entries
			b = appendHead(append(b, byte(key)), majorUint, n)
		}
	}
	return sharding.Row{Key: []byte{rowMeta}, Value: b}
}

// answered is a request that the entity has done, or refused.
type answered struct {
	Sum     uint64 `cbor:"0,keyasint"` // of the payload: one id names one message
	Until   int64  `cbor:"1,keyasint"` // ns since 1970
	Reply   []byte `cbor:"2,keyasint,omitempty"`
	Refused *Error `cbor:"3,keyasint,omitempty"`
	Text    string `cbor:"4,keyasint,omitempty"` // of an error that was kept
}

type alarm struct {
	When    int64  `cbor:"0,keyasint"` // ns since 1970
	Payload []byte `cbor:"1,keyasint"`
	Number  uint64 `cbor:"2,keyasint"`
	tries
}

// tries are those of something that the entity does by itself. They are in memory alone.
type tries struct {
	count int   // that have failed
	next  int64 // ns since 1970: when it is tried again, or for the first time
}

// sending is a command for another entity, or an effect.
type sending struct {
	Type    sharding.TypeName `cbor:"0,keyasint,omitempty"`
	ID      string            `cbor:"1,keyasint,omitempty"`
	Effect  string            `cbor:"2,keyasint,omitempty"`
	Payload []byte            `cbor:"3,keyasint"`
	Then    string            `cbor:"4,keyasint,omitempty"`
	tries
	running bool   // it has been started and has not ended
	result  []byte // of its end, which the entity has yet to take
}

func keyOf(what byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{what}, number)
}

func keyOfRequest(r request) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{rowKnown}, r.client[:]...), r.seq)
}

func requestIn(key []byte) request {
	return request{client: sharding.Incarnation(key[1:17]), seq: binary.BigEndian.Uint64(key[17:])}
}

func numberIn(key []byte) (uint64, error) {
	if len(key) != 9 {
		return 0, fmt.Errorf("the key %x has no number", key)
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// rowOf makes a row of a value that always can be encoded.
func rowOf(key []byte, v any) sharding.Row {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("durable: " + err.Error()) // our own types
	}
	return sharding.Row{Key: key, Value: b}
}

func gone(key []byte) sharding.Row { return sharding.Row{Key: key} }

// request names what somebody asked for.
type request struct {
	client sharding.Incarnation
	seq    uint64
}

func (r request) isZero() bool { return r == request{} }

// versioned is a value behind the version of its type.
func versioned(version int, b []byte) []byte {
	return append(binary.AppendUvarint(make([]byte, 0, len(b)+2), uint64(version)), b...)
}

func openVersioned(b []byte) (version int, rest []byte, err error) {
	v, used := binary.Uvarint(b)
	if used <= 0 || v > maxVersion {
		return 0, nil, fmt.Errorf("it has no version")
	}
	return int(v), b[used:], nil
}

const maxVersion = 1 << 30
