package codec_test

import (
	"container/list"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/codec"
)

func roundTrip[T any](t *testing.T, m codec.Mode, v T) (got T) {
	t.Helper()
	b, err := codec.Encode(nil, &v, m)
	require.NoError(t, err)
	require.NoError(t, codec.For[T]().Decode(b, &got, m))
	return got
}

func refused[T any](t *testing.T, m codec.Mode, v T, want string) {
	t.Helper()
	_, err := codec.Encode(nil, &v, m)
	require.Error(t, err, want)
	assert.Contains(t, strings.ReplaceAll(err.Error(), "codec_test.", ""), want)
}

// An error names the path of the field, the cause and the next step.
func TestRefusals(t *testing.T) {
	type order struct{ Lines map[string][]base }
	type sameTag struct {
		A int `cbor:"x"`
		B int `cbor:"x"`
	}
	type partly struct{ Shown, hidden int }
	const m = codec.Message
	now := time.Now()
	refused(t, m, order{map[string][]base{"a": {{}, {Note: "\xff"}}}},
		`order.Lines["a"][1].Note is not valid UTF-8: use []byte for binary data, or strings.ToValidUTF8`)
	refused(t, m, order{map[string][]base{"\xff": nil}}, "order.Lines[key] is not valid UTF-8")
	refused(t, m, sameName{Other: Other{1}},
		`sameName.Other.ID would be lost, as base.ID also has the name "ID": give one of them another name or tag`)
	refused(t, m, sameTag{A: 1}, `sameTag.A would be lost, as B also has the name "x"`)
	refused(t, m, partly{1, 2}, "partly.hidden would be lost, as it is not exported: export it")
	refused(t, m, besideTime{now, "x"}, "besideTime.Note does not read back equal through MarshalBinary of "+
		"besideTime: if the method comes from the embedded time.Time, give that field a name")
	refused(t, m, besideInt{*big.NewInt(1), "kg"}, "besideInt.Unit does not read back equal")
	refused(t, m, besideIntPointer{Int: big.NewInt(1)}, "the embedded big.Int, give that field a name")
	refused(t, m, twoMarshalers{now, netip.IPv6Loopback()}, "give that field a name")
	refused(t, m, lossyText{1, 2}, "lossyText.lost does not read back equal through MarshalText")
	refused(t, m, []lossyBinary{{1, 2}}, "[0].Lost does not read back equal through MarshalBinary")
	refused(t, m, writeOnly{1}, "give writeOnly a matching unmarshaler")
	refused(t, m, new((*int)(nil)), "would read back as nil")
	refused(t, m, map[float64]int{math.NaN(): 1}, "[key] is NaN")
	refused(t, m, map[*int]int{new(1): 1}, "[key] is a pointer")
	refused(t, m, map[time.Time]int{now: 1, now.Round(0): 2}, "has two keys with the same encoding")
	refused(t, m, time.Date(10000, 1, 1, 0, 0, 0, 1, time.UTC), "only whole seconds are kept")
	refused(t, m, []any{Other{}}, "[0] is a Other in an interface")
	refused(t, m, []any{big.NewRat(1, 2)}, "in an interface")
	refused(t, m, errors.New("x"), "in an interface")
	refused(t, m, map[any]int{[1]int{}: 1}, "in an interface")
	refused(t, m, struct{ F func() }{}, "struct.F is a func")

	ring := []any{nil}
	ring[0] = ring
	refused(t, codec.Transient, ring, "the value points at itself")

	// Non-durable kinds refuse what would silently arrive as zero, and skip other unexported fields.
	refused(t, codec.Transient, jsonOnly{1}, "jsonOnly.n would be lost")
	refused(t, codec.Transient, sameName{Other: Other{1}}, "would be lost")
	refused(t, codec.Transient, besideTime{now, "x"}, "besideTime.Note")
	assert.Equal(t, partly{Shown: 1}, roundTrip(t, codec.Transient, partly{1, 2}))
}

// A message that is accepted can be decoded, inside its command, with the library's default limits.
func TestLimitsOfMessages(t *testing.T) {
	nested := func(levels int) (v any) {
		for range levels {
			v = []any{v}
		}
		return v
	}
	for _, v := range []any{nested(31), make([]int, 131072)} {
		b, err := codec.Encode([]byte{0xa1, 0x61, 'c'}, &v, codec.Message)
		require.NoError(t, err)
		require.NoError(t, cbor.Wellformed(b))
	}
	refused(t, codec.Message, nested(32), "max nested level 31")
	refused(t, codec.Message, struct{ IDs []int }{make([]int, 131073)}, "struct.IDs has 131073 elements")
	assert.Equal(t, nested(100), roundTrip(t, codec.Reply, nested(100)))
	assert.Len(t, roundTrip(t, codec.Reply, make([]int, 131073)), 131073)
}

func TestInterfacesKeepGenericData(t *testing.T) {
	same := map[string]any{
		"text": "a", "float": 1.5, "nil": nil, "bytes": []byte{1}, "zero time": time.Time{},
		"list": []any{true, map[string]any{"a": int64(-1)}}, "mixed": map[any]any{"a": map[string]any{}, true: "b"},
	}
	assert.Equal(t, same, roundTrip(t, codec.Message, same))
	assert.Equal(t, []any{uint64(1), []any{"a"}}, roundTrip(t, codec.Message, []any{1, []string{"a"}}))
	assert.Equal(t, map[any]any{}, roundTrip[any](t, codec.Transient, map[string]any{}), "as released")
}

// A time that RFC 3339 cannot express does not affect the other times of a value.
func TestEachTimeHasItsOwnFormat(t *testing.T) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 6, time.FixedZone("", 3600))
	sent := []time.Time{at, time.Date(12000, 1, 1, 0, 0, 0, 0, time.UTC), at.In(time.FixedZone("LMT", 3208))}
	got := roundTrip(t, codec.Stored, sent)
	assert.Equal(t, at.Format(time.RFC3339Nano), got[0].Format(time.RFC3339Nano))
	assert.True(t, sent[1].Equal(got[1]))
	assert.Equal(t, at.UTC(), got[2])
}

// decimal reads back with another representation, and its zero value with an allocated coefficient.
type decimal struct {
	coefficient *big.Int
	exponent    int64
}

func (d decimal) value() *big.Int {
	if d.coefficient == nil {
		return new(big.Int)
	}
	return new(big.Int).Mul(d.coefficient, new(big.Int).Exp(big.NewInt(10), big.NewInt(d.exponent), nil))
}
func (d decimal) Equal(o decimal) bool           { return d.value().Cmp(o.value()) == 0 }
func (d decimal) MarshalBinary() ([]byte, error) { return d.value().MarshalText() }
func (d *decimal) UnmarshalBinary(b []byte) error {
	d.coefficient = new(big.Int)
	return d.coefficient.UnmarshalText(b)
}

// queue has a lock, and pointer cycles once it is decoded.
type queue struct {
	mu    sync.Mutex
	items *list.List
}

func (q *queue) MarshalBinary() (b []byte, _ error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.items != nil && len(b) < q.items.Len() {
		b = append(b, 0)
	}
	return b, nil
}

func (q *queue) UnmarshalBinary(b []byte) error {
	q.items = list.New()
	for range b {
		q.items.PushBack(nil)
	}
	return nil
}

// variant restores the concrete type of its interface.
type variant struct{ V any }

func (v variant) MarshalJSON() ([]byte, error) { return json.Marshal(v.V) }
func (v *variant) UnmarshalJSON(b []byte) error {
	var n int
	err := json.Unmarshal(b, &n)
	v.V = n
	return err
}

func TestMarshalersWithInternalStructure(t *testing.T) {
	d := decimal{big.NewInt(15), 2}
	assert.True(t, d.Equal(roundTrip(t, codec.Stored, d)))
	assert.Zero(t, roundTrip(t, codec.Stored, &queue{}).items.Len())
	q := &queue{items: list.New()}
	q.items.PushBack(nil)
	assert.Equal(t, 1, roundTrip(t, codec.Stored, q).items.Len())
	assert.Equal(t, variant{7}, roundTrip(t, codec.Stored, variant{7}))
	assert.Equal(t, "a+", roundTrip(t, codec.Stored, regexp.MustCompile("a+")).String())
	u := url.URL{Scheme: "https", Host: "example.com", Path: "no slash"}
	assert.Equal(t, u.String(), roundTrip(t, codec.Stored, &u).String())
	assert.Nil(t, roundTrip(t, codec.Stored, struct{ *big.Rat }{}).Rat)
}

// Earlier releases stored these values and then failed to read them.
func TestReadsWhatWasUnreadable(t *testing.T) {
	b, err := cbor.Marshal(embedsUnexported{base: &base{1, "\xff"}})
	require.NoError(t, err)
	var got embedsUnexported
	require.NoError(t, codec.For[embedsUnexported]().DecodeKnown(b, &got))
	assert.Equal(t, &base{1, "\xff"}, got.base)
}

// Where this package decodes a struct itself, it treats unknown, duplicate and case-changed names as the library does.
func TestFieldNames(t *testing.T) {
	decode := func(v map[string]any) (known, lenient error) {
		b, err := cbor.Marshal(v)
		require.NoError(t, err)
		return codec.For[tree]().DecodeKnown(b, new(tree)), codec.For[tree]().Decode(b, new(tree), codec.Stored)
	}
	known, lenient := decode(map[string]any{"Next": map[string]any{"New": 1}})
	require.ErrorAs(t, known, new(*cbor.UnknownFieldError))
	require.NoError(t, lenient)
	known, _ = decode(map[string]any{"SHARE": "1/2"})
	require.NoError(t, known)
	_, lenient = decode(map[string]any{"SHARE": "1/2", "Share": "1/3"})
	require.ErrorAs(t, lenient, new(*cbor.DupMapKeyError))
}

func TestURLThatParsesDifferentlyIsRefused(t *testing.T) {
	for _, u := range []url.URL{
		{Scheme: "https", Host: "example.com", RawQuery: "channel=#ops"},
		{Scheme: "mailto", Path: "ada@example.com"},
	} {
		_, err := codec.Encode(nil, &u, codec.Stored)
		assert.ErrorContains(t, err, "does not read back equal", u.String())
	}
}
