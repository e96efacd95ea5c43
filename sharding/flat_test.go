package sharding

import (
	"fmt"
	"math"
	"reflect"
	"testing"
	"unsafe"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/internal/encoding/codec"
)

var cborDec, _ = cbor.DecOptions{DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 64}.DecMode()

var flatKinds = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[string](), reflect.TypeFor[float32](), reflect.TypeFor[float64](),
	reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](),
	reflect.TypeFor[int64](), reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[uint16](),
	reflect.TypeFor[uint32](), reflect.TypeFor[uint64](),
}

var by = rapid.SampledFrom([]string{"cbor", "json", "unknown"})

// flatTypes draws types of which flat takes all values: structs of structs down to a depth.
func flatTypes(depth int) *rapid.Generator[reflect.Type] {
	return rapid.Custom(func(t *rapid.T) reflect.Type {
		if depth == 0 || rapid.IntRange(0, 3).Draw(t, "alone") == 0 {
			return rapid.SampledFrom(flatKinds).Draw(t, "kind")
		}
		names := rapid.SliceOfNDistinct(rapid.StringMatching(`[a-z]{1,30}`), 0, 5, rapid.ID[string]).Draw(t, "names")
		fields := make([]reflect.StructField, len(names))
		for i, name := range names {
			fields[i] = reflect.StructField{
				Name: fmt.Sprint("F", i),
				Type: flatTypes(depth-1).Draw(t, "type"),
				Tag:  reflect.StructTag(fmt.Sprintf("%s:%q", by.Draw(t, "by"), name)),
			}
		}
		return reflect.StructOf(fields)
	})
}

// drawInto sets a value to anything, and to the edges of its type more often than not.
func drawInto(t *rapid.T, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			drawInto(t, v.Field(i))
		}
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "truth"))
	case reflect.String:
		v.SetString(string(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes")))
		if rapid.Bool().Draw(t, "a text") {
			v.SetString(rapid.String().Draw(t, "text"))
		}
	case reflect.Float32, reflect.Float64:
		v.SetFloat(someFloat().Draw(t, "number"))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(rapid.Int64().Draw(t, "number") >> rapid.IntRange(0, 63).Draw(t, "shift"))
	default:
		v.SetUint(rapid.Uint64().Draw(t, "number") >> rapid.IntRange(0, 63).Draw(t, "shift"))
	}
}

func someFloat() *rapid.Generator[float64] {
	return rapid.OneOf(
		rapid.Float64(),
		rapid.Map(rapid.Float32(), func(x float32) float64 { return float64(x) }),
		rapid.Map(rapid.Uint16(), func(half uint16) float64 {
			x, _, _ := codec.ReadFloat([]byte{0xf9, byte(half >> 8), byte(half)})
			return x
		}),
		rapid.Map(rapid.Uint32(), func(bits uint32) float64 { return float64(math.Float32frombits(bits)) }),
		rapid.SampledFrom([]float64{0, math.Copysign(0, -1), math.NaN(), math.Inf(1), math.Inf(-1), 65504, 65520}),
	)
}

// Nodes of every release read what flat writes: the bytes are those of the library. And whatever bytes come, flat
// reads them as the library does or leaves them to it.
func TestFlatIsWhatTheLibraryWritesAndReads(t *testing.T) {
	mode, err := cbor.CoreDetEncOptions().EncMode()
	require.NoError(t, err)
	rapid.Check(t, func(t *rapid.T) {
		typ := flatTypes(3).Draw(t, "type")
		f := flatten(typ)
		require.NotNil(t, f, "%s", typ)
		v := reflect.New(typ)
		drawInto(t, v.Elem())
		want, err := mode.Marshal(v.Interface())
		require.NoError(t, err)
		b := f.encode([]byte("head"), unsafe.Pointer(v.Pointer()))
		require.Equal(t, append([]byte("head"), want...), b, "%s %v", typ, v.Elem())

		b = b[4:]
		same := readBoth(t, f, typ, b)
		assert.True(t, same || cborDec.Unmarshal(b, reflect.New(typ).Interface()) != nil, "flat reads what it writes")
		if len(b) > 0 {
			switch at := rapid.IntRange(0, len(b)-1).Draw(t, "at"); rapid.IntRange(0, 2).Draw(t, "change") {
			case 0:
				b[at] = rapid.Byte().Draw(t, "byte")
			case 1:
				b = b[:at]
			case 2:
				b = append(b, rapid.Byte().Draw(t, "byte"))
			}
			readBoth(t, f, typ, b)
		}
	})
}

func TestEveryHalfIsReadAsByTheLibrary(t *testing.T) {
	for half := range 1 << 16 {
		b := []byte{0xf9, byte(half >> 8), byte(half)}
		var want float64
		require.NoError(t, cborDec.Unmarshal(b, &want))
		if got, _, _ := codec.ReadFloat(b); math.Float64bits(got) != math.Float64bits(want) {
			t.Fatalf("% x: got %#x, want %#x", b, math.Float64bits(got), math.Float64bits(want))
		}
	}
}

// readBoth says whether flat reads b; if so the library reads the same.
func readBoth(t *rapid.T, f *flat, typ reflect.Type, b []byte) bool {
	got, want := reflect.New(typ), reflect.New(typ)
	if !f.decode(b, unsafe.Pointer(got.Pointer())) {
		return false
	}
	require.NoError(t, cborDec.Unmarshal(b, want.Interface()), "% x as %s", b, typ)
	// Numbers that are none differ from themselves, so that their bits are compared.
	require.Equal(t, bitsOf(want.Elem()), bitsOf(got.Elem()), "% x as %s", b, typ)
	return true
}

func bitsOf(v reflect.Value) any {
	switch v.Kind() {
	case reflect.Struct:
		all := make([]any, v.NumField())
		for i := range all {
			all[i] = bitsOf(v.Field(i))
		}
		return all
	case reflect.Float32, reflect.Float64:
		return math.Float64bits(v.Float())
	}
	return v.Interface()
}

type (
	hidden  struct{ A, b int }
	skipped struct {
		A int `cbor:"-"`
	}
	optional struct {
		A int `json:"a,omitempty"`
	}
	twice struct {
		A int `cbor:"a"`
		B int `cbor:"a"`
	}
	listed struct {
		_ struct{} `cbor:",toarray"`
		A int
	}
	inside   struct{ hidden }
	itself   int
	binaries int
)

func (itself) MarshalCBOR() ([]byte, error)    { return nil, nil }
func (*binaries) UnmarshalBinary([]byte) error { return nil }

// What the library treats in a way of its own is left to it.
func TestNotFlat(t *testing.T) {
	for _, v := range []any{
		hidden{b: 1}, skipped{}, optional{}, twice{}, listed{}, inside{}, itself(0), binaries(0),
		[]int{}, [2]int{}, map[string]int{}, new(int), struct{ A any }{}, struct{ A *int }{}, uintptr(0), 1i,
		cbor.Tag{}, cbor.RawMessage{}, cbor.ByteString(""), cbor.SimpleValue(0), [65]struct{}{},
	} {
		assert.Nil(t, flatten(reflect.TypeOf(v)), "%T", v)
	}
}

// BenchmarkFlat encodes and decodes a small message with flat, and with the library.
func BenchmarkFlat(b *testing.B) {
	type entry struct {
		Account string
		Amount  int
	}
	in, out := entry{"user-1234", 250}, entry{}
	b.Run("flat", func(b *testing.B) {
		f := flatten(reflect.TypeFor[entry]())
		for b.Loop() {
			if !f.reads(f.encode(codecHead, unsafe.Pointer(&in)), unsafe.Pointer(&out)) {
				b.Fatal("not recognised")
			}
		}
	})
	b.Run("library", func(b *testing.B) {
		for b.Loop() {
			payload, _ := cbor.Marshal(&in)
			if err := cborDec.Unmarshal(payload, &out); err != nil {
				b.Fatal(err)
			}
		}
	})
}
