package sharding_test

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

type (
	plainMessage struct {
		A int `cbor:"a,omitempty"`
		B []byte
		C map[string]any
		D *int
	}
	byValue   struct{ n int }
	byPointer struct{ n int }
	binary    struct{ n byte }
)

func (v byValue) MarshalCBOR() ([]byte, error)    { return cbor.Marshal([]int{v.n}) }
func (v *byPointer) MarshalCBOR() ([]byte, error) { return cbor.Marshal([]int{v.n, v.n}) }
func (v *binary) MarshalBinary() ([]byte, error)  { return []byte{v.n}, nil }

// Nodes of every release read what CBOR writes, whatever the type of a message: the bytes are those that the library
// gives for the value itself.
func TestCBORWritesTheValueItself(t *testing.T) {
	seven := 7
	sameBytes(t, plainMessage{1, []byte{2}, map[string]any{"x": nil, "a": 1.5}, &seven})
	sameBytes(t, plainMessage{})
	sameBytes(t, &plainMessage{A: 1})
	sameBytes(t, (*plainMessage)(nil))
	sameBytes(t, byValue{1})
	sameBytes(t, &byValue{1})
	sameBytes(t, byPointer{1})
	sameBytes(t, &byPointer{1})
	sameBytes(t, binary{1})
	sameBytes(t, &binary{1})
	sameBytes[any](t, nil)
	sameBytes[any](t, "text")
	sameBytes[any](t, plainMessage{A: 3})
	sameBytes[any](t, byPointer{3})
	sameBytes[error](t, nil)
	sameBytes(t, "text")
	sameBytes(t, []byte("bytes"))
	sameBytes(t, []byte(nil))
	sameBytes(t, []string(nil))
	sameBytes(t, map[string]int(nil))
	sameBytes(t, map[string]int{"b": 1, "a": 2})
	sameBytes(t, map[string]string{"bb": "1", "a": "2", "c": ""})
	sameBytes(t, [2]byteArray{{1}, {2}})
	sameBytes(t, math.Pi)
	sameBytes(t, -1)
	sameBytes(t, true)
	sameBytes(t, struct{}{})
	sameBytes(t, cbor.RawMessage{0x01})
	sameBytes(t, cbor.RawMessage(nil))
	sameBytes(t, cbor.Tag{Number: 99, Content: "x"})
}

type byteArray [1]byte

func sameBytes[T any](t *testing.T, v T) {
	o := cbor.CoreDetEncOptions()
	o.Time, o.TimeTag = cbor.TimeRFC3339Nano, cbor.EncTagRequired
	mode, err := o.EncMode()
	require.NoError(t, err)
	want, wantErr := mode.Marshal(v)
	got, err := sharding.CBOR[T]{}.Encode(v)
	require.Equal(t, wantErr, err)
	assert.Equal(t, want, got, "%T %v", v, v)
	payload, err := sharding.Codecs[T, T]{}.EncodeMessage(v)
	require.NoError(t, err)
	assert.Equal(t, append([]byte{byte(sharding.FormatCodec)}, want...), payload, "%T %v", v, v)
	reply, err := sharding.Codecs[T, T]{}.EncodeReply(sharding.FormatCodec, v)
	require.NoError(t, err)
	assert.Equal(t, payload, reply)
}

// A payload is its owner's for ever, whatever is encoded afterwards, also after something that cannot be.
func TestPayloadsStayAsTheyWere(t *testing.T) {
	codecs := sharding.Codecs[string, any]{}
	var payloads [][]byte
	for i := range 100 {
		b, err := codecs.EncodeMessage(string(rune('a' + i%26)))
		require.NoError(t, err)
		payloads = append(payloads, b)
		_, err = codecs.EncodeReply(sharding.FormatCodec, []any{"something longer", make(chan int)})
		require.Error(t, err)
	}
	for i, b := range payloads {
		m, _, err := codecs.DecodeMessage(b)
		require.NoError(t, err)
		assert.Equal(t, string(rune('a'+i%26)), m)
		assert.Len(t, b, 3)
	}
}

type ownCodec struct{}

func (ownCodec) Encode(at time.Time) ([]byte, error) {
	if at.IsZero() {
		return nil, errors.New("no time")
	}
	return []byte("now"), nil
}

func (ownCodec) Decode([]byte) (time.Time, error) { return time.Time{}, nil }

// What a codec of the kind's own gives is sent behind the format, as it is.
func TestPayloadsOfOwnCodecs(t *testing.T) {
	codecs := sharding.Codecs[time.Time, time.Time]{Messages: ownCodec{}, Replies: ownCodec{}}
	b, err := codecs.EncodeMessage(time.Now())
	require.NoError(t, err)
	assert.Equal(t, "\x00now", string(b))
	_, err = codecs.EncodeMessage(time.Time{})
	require.ErrorContains(t, err, "the message cannot be encoded: no time")
	_, err = codecs.EncodeReply(sharding.FormatCodec, time.Time{})
	require.ErrorContains(t, err, "the reply cannot be encoded: no time")
}

// A message of a non-durable kind never silently arrives as zero.
func TestMessagesAreNotZeroed(t *testing.T) {
	type share struct{ Of *big.Rat }
	type opaque struct{ n int }
	fits(t, share{big.NewRat(1, 3)}, share{big.NewRat(1, 3)})
	_, err := sharding.Codecs[opaque, int]{}.EncodeMessage(opaque{1})
	require.ErrorContains(t, err, "opaque.n would be lost")
}

func TestJSONReplies(t *testing.T) {
	type reply struct {
		Text  string
		Raw   json.RawMessage
		Total big.Int
	}
	b, err := sharding.Codecs[int, reply]{}.EncodeReply(sharding.FormatJSON,
		reply{"<a&b>", json.RawMessage(`"<&>"`), *big.NewInt(7)})
	require.NoError(t, err)
	assert.Equal(t, "\x01"+`{"Text":"<a&b>","Raw":"<&>","Total":7}`, string(b))

	durable := sharding.Codecs[int, map[string]big.Int]{Replies: codec.Durable[map[string]big.Int]{}}
	_, err = durable.EncodeReply(sharding.FormatJSON, map[string]big.Int{"a": *big.NewInt(7)})
	require.ErrorContains(t, err, `["a"] would be written as {}, since its marshaler needs a pointer: use *big.Int`)
}
