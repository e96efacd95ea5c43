package sharding

import (
	"bytes"
	"cmp"
	"encoding"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
	"unsafe"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// flat writes and reads values of a flat type: numbers, texts and truths under fixed names. Most messages are of such
// a type. The library looks through each value by reflection, and through each payload field by field. Of a flat type
// all that is known beforehand: between any two of its values stand the same bytes. So flat writes those bytes and
// the values, and compares a payload with them to read it. It writes what the library would. What it does not
// recognise, such as the payload of a release that knows other fields, the library reads. In BenchmarkFlat, it is
// about 2.5 times as fast as the library.
type flat struct {
	values []flatValue
	after  []byte // what stands behind the last value
}

// flatValue is a number, text or truth in a type.
type flatValue struct {
	before []byte // what stands between the value before and this one: names, and the heads of maps
	kind   reflect.Kind
	at     uintptr // where in the type it is
}

// shape is what is known of a type before any of its values is seen.
type shape struct {
	flat *flat // nil: it is not
	typ  *codec.Type
	mode codec.Mode
	// fields are the names under which those of a struct travel.
	fields []string
	// durable is the shape for durable kinds.
	durable *shape
}

var shapes sync.Map // reflect.Type → *shape

func shapeOf[T any]() *shape {
	t := reflect.TypeFor[T]()
	if known, ok := shapes.Load(t); ok {
		return known.(*shape)
	}
	s := &shape{flat: flatten(t), typ: codec.Of(t), mode: codec.Transient, fields: fieldsOf(t)}
	s.durable = &shape{flat: s.flat, typ: s.typ, mode: codec.Reply, fields: s.fields}
	shapes.Store(t, s)
	return s
}

// flatten gives nil for a type that the library has to look through.
func flatten(t reflect.Type) *flat {
	f := &flat{}
	if !f.add(t, 0) {
		return nil
	}
	return f
}

// mostFlat bounds the values of a flat type.
const mostFlat = 64

// add takes in a type that begins at a place of the whole.
func (f *flat) add(t reflect.Type, at uintptr) bool {
	if readsItself(t) || len(f.values) == mostFlat {
		return false
	}
	switch t.Kind() {
	case reflect.Bool, reflect.String, reflect.Float32, reflect.Float64,
		reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		f.values = append(f.values, flatValue{before: f.after, kind: t.Kind(), at: at})
		f.after = nil
		return true
	case reflect.Struct:
		return f.addFields(t, at)
	}
	return false
}

// flatField is a field with its name as it is encoded.
type flatField struct {
	reflect.StructField
	key []byte
}

// addFields takes in a struct whose fields all travel, each under its own name.
func (f *flat) addFields(t reflect.Type, at uintptr) bool {
	fields := make([]flatField, 0, t.NumField())
	for i := range t.NumField() {
		field := t.Field(i)
		name := cmp.Or(field.Tag.Get("cbor"), field.Tag.Get("json"))
		if !field.IsExported() || field.Anonymous || name == "-" || strings.Contains(name, ",") {
			return false
		}
		name = cmp.Or(name, field.Name)
		head := codec.AppendHead(nil, codec.MajorText, uint64(len(name)))
		fields = append(fields, flatField{field, append(head, name...)})
	}
	slices.SortFunc(fields, func(a, b flatField) int { return bytes.Compare(a.key, b.key) })
	f.after = codec.AppendHead(f.after, codec.MajorMap, uint64(len(fields)))
	for i, field := range fields {
		if i > 0 && bytes.Equal(field.key, fields[i-1].key) {
			return false
		}
		f.after = append(f.after, field.key...)
		if !f.add(field.Type, at+field.Offset) {
			return false
		}
	}
	return true
}

var marshalers = []reflect.Type{
	reflect.TypeFor[cbor.Marshaler](), reflect.TypeFor[encoding.BinaryMarshaler](),
	reflect.TypeFor[cbor.Unmarshaler](), reflect.TypeFor[encoding.BinaryUnmarshaler](),
}

// readsItself says that values of a type encode or decode themselves.
func readsItself(t reflect.Type) bool {
	return slices.ContainsFunc(marshalers, reflect.PointerTo(t).Implements)
}

// encode gives a slice of its own, with head and then the value at v, which must be of the type.
func (f *flat) encode(head []byte, v unsafe.Pointer) []byte {
	var room [128]byte
	b := append(room[:0], head...)
	for i := range f.values {
		one := &f.values[i]
		b = append(b, one.before...)
		b = one.append(b, unsafe.Add(v, one.at))
	}
	b = append(b, f.after...)
	encoded := make([]byte, len(b))
	copy(encoded, b)
	return encoded
}

// validUTF8 reports whether all strings in the value at v can be decoded.
func (f *flat) validUTF8(v unsafe.Pointer) bool {
	for i := range f.values {
		if one := &f.values[i]; one.kind == reflect.String && !utf8.ValidString(*(*string)(unsafe.Add(v, one.at))) {
			return false
		}
	}
	return true
}

// decode reads b into the value at v, which is of the type and zero. Where it gives false, v may hold some of it.
func (f *flat) decode(b []byte, v unsafe.Pointer) bool {
	for i := range f.values {
		one := &f.values[i]
		if !bytes.HasPrefix(b, one.before) {
			return false
		}
		var ok bool
		if b, ok = one.read(b[len(one.before):], unsafe.Add(v, one.at)); !ok {
			return false
		}
	}
	return bytes.Equal(b, f.after)
}

func (f *flatValue) append(b []byte, v unsafe.Pointer) []byte {
	switch f.kind {
	case reflect.Bool:
		if *(*bool)(v) {
			return append(b, codec.True)
		}
		return append(b, codec.False)
	case reflect.String:
		s := *(*string)(v)
		return append(codec.AppendHead(b, codec.MajorText, uint64(len(s))), s...)
	case reflect.Float32:
		return codec.AppendFloat(b, float64(*(*float32)(v)))
	case reflect.Float64:
		return codec.AppendFloat(b, *(*float64)(v))
	case reflect.Int:
		return codec.AppendInt(b, int64(*(*int)(v)))
	case reflect.Int8:
		return codec.AppendInt(b, int64(*(*int8)(v)))
	case reflect.Int16:
		return codec.AppendInt(b, int64(*(*int16)(v)))
	case reflect.Int32:
		return codec.AppendInt(b, int64(*(*int32)(v)))
	case reflect.Int64:
		return codec.AppendInt(b, *(*int64)(v))
	case reflect.Uint:
		return codec.AppendHead(b, codec.MajorUint, uint64(*(*uint)(v)))
	case reflect.Uint8:
		return codec.AppendHead(b, codec.MajorUint, uint64(*(*uint8)(v)))
	case reflect.Uint16:
		return codec.AppendHead(b, codec.MajorUint, uint64(*(*uint16)(v)))
	case reflect.Uint32:
		return codec.AppendHead(b, codec.MajorUint, uint64(*(*uint32)(v)))
	}
	return codec.AppendHead(b, codec.MajorUint, *(*uint64)(v))
}

// read reads one value from the front of b and gives the rest.
func (f *flatValue) read(b []byte, v unsafe.Pointer) (rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	switch f.kind {
	case reflect.Bool:
		*(*bool)(v) = b[0] == codec.True
		return b[1:], b[0] == codec.True || b[0] == codec.False
	case reflect.Float32, reflect.Float64:
		x, rest, ok := codec.ReadFloat(b)
		if f.kind == reflect.Float64 {
			*(*float64)(v) = x
			return rest, ok
		}
		*(*float32)(v) = float32(x)
		return rest, ok && b[0] != codec.Float64Head // the library finds out whether it fits
	}
	major, n, rest, ok := codec.ReadHead(b)
	if !ok {
		return nil, false
	}
	switch f.kind {
	case reflect.String:
		if major != codec.MajorText || n > uint64(len(rest)) || !utf8.Valid(rest[:n]) {
			return nil, false
		}
		*(*string)(v) = string(rest[:n])
		return rest[n:], true
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		if major > codec.MajorNegative || n > math.MaxInt64 {
			return nil, false
		}
		x := int64(n)
		if major == codec.MajorNegative {
			x = ^x
		}
		return rest, f.setInt(v, x)
	}
	return rest, major == codec.MajorUint && f.setUint(v, n)
}

// setInt sets a number, and says whether it fits.
func (f *flatValue) setInt(v unsafe.Pointer, x int64) bool {
	switch f.kind {
	case reflect.Int8:
		*(*int8)(v) = int8(x)
		return int64(int8(x)) == x
	case reflect.Int16:
		*(*int16)(v) = int16(x)
		return int64(int16(x)) == x
	case reflect.Int32:
		*(*int32)(v) = int32(x)
		return int64(int32(x)) == x
	case reflect.Int:
		*(*int)(v) = int(x)
		return int64(int(x)) == x
	}
	*(*int64)(v) = x
	return true
}

func (f *flatValue) setUint(v unsafe.Pointer, x uint64) bool {
	switch f.kind {
	case reflect.Uint8:
		*(*uint8)(v) = uint8(x)
		return uint64(uint8(x)) == x
	case reflect.Uint16:
		*(*uint16)(v) = uint16(x)
		return uint64(uint16(x)) == x
	case reflect.Uint32:
		*(*uint32)(v) = uint32(x)
		return uint64(uint32(x)) == x
	case reflect.Uint:
		*(*uint)(v) = uint(x)
		return uint64(uint(x)) == x
	}
	*(*uint64)(v) = x
	return true
}
