package codec_test

import (
	"container/list"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// wordSet builds its index on demand.
type wordSet struct {
	words []string
	index map[string]bool
}

func (s wordSet) MarshalCBOR() ([]byte, error)  { return cbor.Marshal(s.words) }
func (s *wordSet) UnmarshalCBOR(b []byte) error { return cbor.Unmarshal(b, &s.words) }

// halfRead does not read all that it writes.
type halfRead struct{ a, b byte }

func (h halfRead) MarshalBinary() ([]byte, error)  { return []byte{h.a, h.b}, nil }
func (h *halfRead) UnmarshalBinary(b []byte) error { h.a = b[0]; return nil }

// halfWritten says that a field matters which it does not write.
type halfWritten struct{ a, b byte }

func (h halfWritten) Equal(o halfWritten) bool        { return h == o }
func (h halfWritten) MarshalBinary() ([]byte, error)  { return []byte{h.a}, nil }
func (h *halfWritten) UnmarshalBinary(b []byte) error { h.a = b[0]; return nil }

// A type's own CBOR or binary marshaler decides which of its unexported fields are data, as in earlier releases. The
// type may belong to a library, so that its user cannot tag the others.
func TestOwnMarshalerMayOmitUnexportedFields(t *testing.T) {
	set := wordSet{[]string{"a"}, map[string]bool{"a": true}}
	assert.Equal(t, set.words, roundTrip(t, codec.Stored, set).words)

	source := rand.NewChaCha8([32]byte{1})
	_, _ = source.Read(make([]byte, 3))
	assert.Equal(t, roundTrip(t, codec.Stored, source).Uint64(), source.Uint64())

	type inherits struct {
		time.Time
		note string
	}
	refused(t, codec.Stored, inherits{note: "x"}, "inherits.note does not read back equal")
	refused(t, codec.Stored, halfRead{1, 2}, "halfRead.b does not read back equal")
	refused(t, codec.Stored, halfWritten{1, 2}, "halfWritten.b does not read back equal")
}

type longList struct{ items list.List }

func (l *longList) MarshalBinary() ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(l.items.Len())), nil
}

func (l *longList) UnmarshalBinary(b []byte) error {
	for n, _ := binary.Uvarint(b); n > 0; n-- {
		l.items.PushBack(nil)
	}
	return nil
}

// A stack overflow would end the process.
func TestComparisonOfLongListIsBounded(t *testing.T) {
	defer debug.SetMaxStack(debug.SetMaxStack(128 << 20))
	var l longList
	for range 300_000 {
		l.items.PushBack(nil)
	}
	assert.Equal(t, l.items.Len(), roundTrip(t, codec.Stored, &l).items.Len())
}

// timeoutV1 is stored as JSON. timeoutV2 has followed the warning about its field.
type (
	timeoutV1 struct {
		After time.Duration `json:"-"`
	}
	timeoutV2 struct {
		After time.Duration `json:"-" cbor:"after"`
	}
)

func (v timeoutV1) MarshalJSON() ([]byte, error)  { return json.Marshal(v.After) }
func (v *timeoutV1) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &v.After) }
func (v *timeoutV2) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &v.After) }

// codeV1 is stored as text. codeV2 has exported its field.
type (
	codeV1 struct{ code string }
	codeV2 struct{ Code string }
)

func (v codeV1) MarshalText() ([]byte, error)  { return []byte(v.code), nil }
func (v *codeV1) UnmarshalText(b []byte) error { v.code = string(b); return nil }
func (v codeV2) MarshalText() ([]byte, error)  { return []byte(v.Code), nil }
func (v *codeV2) UnmarshalText(b []byte) error { v.Code = string(b); return nil }

// What a marshaler has written stays readable after the type no longer needs the marshaler.
func TestReadsFormatThatTypeNoLongerWrites(t *testing.T) {
	type state[T, C any] struct {
		Timeouts []T
		Codes    map[string]*C
		Name     string
	}
	b, err := codec.Encode(nil,
		&state[timeoutV1, codeV1]{[]timeoutV1{{}, {7}}, map[string]*codeV1{"a": {"x"}}, "n"}, codec.Stored)
	require.NoError(t, err)
	want := state[timeoutV2, codeV2]{[]timeoutV2{{}, {7}}, map[string]*codeV2{"a": {"x"}}, "n"}
	typ := codec.For[state[timeoutV2, codeV2]]()
	var got state[timeoutV2, codeV2]
	require.NoError(t, typ.DecodeKnown(b, &got))
	assert.Equal(t, want, got)
	for _, m := range []codec.Mode{codec.Transient, codec.Message, codec.Stored} {
		var got state[timeoutV2, codeV2]
		require.NoError(t, typ.Decode(b, &got, m))
		assert.Equal(t, want, got, m)
	}
	assert.ErrorAs(t, typ.Decode([]byte("\xa1\x64Name\x01"), &got, codec.Stored), new(*cbor.UnmarshalTypeError))
}
