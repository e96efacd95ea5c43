package codec

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

var (
	transient = decMode(func(o *cbor.DecOptions) {
		o.MaxNestedLevels, o.MaxArrayElements, o.MaxMapPairs = 64, maxMessageElements, maxMessageElements
	})
	messageLimits = decMode(func(o *cbor.DecOptions) {
		o.MaxNestedLevels, o.MaxArrayElements, o.MaxMapPairs = maxMessageDepth, maxMessageElements, maxMessageElements
	})
	sent     = decMode(func(*cbor.DecOptions) {})
	definite = decMode(func(o *cbor.DecOptions) { o.IndefLength = cbor.IndefLengthForbidden })

	// Unbounded decodes what Drover has stored, which only its size bounds. It accepts invalid UTF-8, since earlier
	// releases stored it.
	Unbounded  = decMode(func(o *cbor.DecOptions) { o.UTF8 = cbor.UTF8DecodeInvalid })
	onlyFields = decMode(func(o *cbor.DecOptions) {
		o.UTF8, o.ExtraReturnErrors = cbor.UTF8DecodeInvalid, cbor.ExtraDecErrorUnknownField
	})
)

func decMode(change func(*cbor.DecOptions)) cbor.DecMode {
	o := cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		MaxNestedLevels:  math.MaxUint16,
		MaxArrayElements: math.MaxInt32,
		MaxMapPairs:      math.MaxInt32,
	}
	change(&o)
	m, err := o.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}

// Decode decodes b into the zero value that pointer points to. It skips unknown fields.
func (t *Type) Decode(b []byte, pointer any, m Mode) error {
	d := decoder{library: sent, mode: m}
	switch m {
	case Transient:
		d.library = transient
	case Stored:
		d.library = Unbounded
	}
	return d.all(t, b, pointer)
}

// DecodeKnown is Decode for a stored value. It fails with a *cbor.UnknownFieldError if a field is unknown.
func (t *Type) DecodeKnown(b []byte, pointer any) error {
	return decoder{library: onlyFields, mode: Stored}.all(t, b, pointer)
}

// decoder walks down to the values that need more than the library, and passes everything else to it. Its methods take
// well-formed input, decode the first item, and return the rest.
type decoder struct {
	library cbor.DecMode
	mode    Mode
	// retry is set after a mismatch. The value may be in a format that its type no longer writes.
	retry bool
}

func (d decoder) walks(t *Type) bool {
	return t.walkAlways || d.mode != Transient && t.walkDurable || d.retry && t.hasReadable ||
		t.hasAny && (d.mode == Reply || d.mode == Message)
}

func (d decoder) all(t *Type, b []byte, pointer any) error {
	err := d.attempt(t, b, pointer)
	if _, mismatch := errors.AsType[*cbor.UnmarshalTypeError](err); mismatch && t.hasReadable {
		reflect.ValueOf(pointer).Elem().SetZero()
		d.retry = true
		return d.attempt(t, b, pointer)
	}
	return err
}

func (d decoder) attempt(t *Type, b []byte, pointer any) error {
	if !d.walks(t) {
		return d.library.Unmarshal(b, pointer)
	}
	err := d.library.Wellformed(b)
	if err == nil {
		_, err = d.value(t, b, reflect.ValueOf(pointer).Elem())
	}
	return err
}

func (d decoder) value(t *Type, b []byte, v reflect.Value) (rest []byte, err error) {
	if !d.walks(t) {
		return d.library.UnmarshalFirst(b, pointerTo(v))
	}
	// An unmarshaler gets a copy. If it kept a slice of the stored state, later changes would go unnoticed.
	if t.custom {
		var item cbor.RawMessage
		if rest, err = d.library.UnmarshalFirst(b, &item); err != nil {
			return nil, err
		}
		return rest, d.library.Unmarshal(slices.Clip(item), pointerTo(v))
	}
	for _, f := range t.readable {
		if tagged, ok := bytes.CutPrefix(b, f.tag); ok {
			if major, n, data, ok := ReadHead(tagged); ok && major == f.major {
				return data[n:], try(func(p any) error { return f.unmarshal(p, bytes.Clone(data[:n])) }, pointerTo(v))
			}
		}
	}
	switch major, n, items, ok := ReadHead(b); {
	case b[0] == Null || b[0] == undefined:
		return b[1:], nil
	case t.kind == reflect.Pointer:
		v.Set(reflect.New(t.elem.typ))
		return d.value(t.elem, b, v.Elem())
	case !ok: // an indefinite length, which Drover never writes
	case t.kind == reflect.Struct && major == MajorMap && !t.toArray:
		return d.structure(t, int(n), items, v)
	case t.kind == reflect.Struct && major == MajorList && t.toArray && int(n) == len(t.fields):
		for i := 0; i < len(t.fields) && err == nil; i++ {
			items, err = d.field(t, t.fields[i], items, v)
		}
		return items, err
	case (t.kind == reflect.Slice || t.kind == reflect.Array) && major == MajorList:
		return d.list(t, int(n), items, v)
	case t.kind == reflect.Map && major == MajorMap:
		return d.mapping(t, int(n), items, v)
	}
	rest, err = d.library.UnmarshalFirst(b, pointerTo(v))
	if err == nil && t.kind == reflect.Interface && !v.IsNil() {
		v.Set(reflect.ValueOf(withStringKeys(v.Interface())))
	}
	return rest, err
}

// withStringKeys converts the library's map[any]any to map[string]any wherever all keys are strings.
func withStringKeys(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = withStringKeys(v[i])
		}
	case map[any]any:
		byName := make(map[string]any, len(v))
		for key, value := range v {
			if name, ok := key.(string); ok {
				byName[name] = withStringKeys(value)
			}
		}
		if len(byName) == len(v) {
			return byName
		}
		mixed := make(map[any]any, len(v))
		for key, value := range v {
			if name, ok := key.(string); ok {
				mixed[key] = byName[name]
			} else {
				mixed[key] = withStringKeys(value)
			}
		}
		return mixed
	}
	return v
}

// skipped discards an item.
type skipped struct{}

func (*skipped) UnmarshalCBOR([]byte) error { return nil }

func (d decoder) skip(b []byte) ([]byte, error) { return d.library.UnmarshalFirst(b, &skipped{}) }

func (d decoder) list(t *Type, n int, b []byte, v reflect.Value) (_ []byte, err error) {
	if t.kind == reflect.Slice {
		v.Set(reflect.MakeSlice(t.typ, n, n))
	}
	for i := 0; i < n && err == nil; i++ {
		if i < v.Len() {
			b, err = d.value(t.elem, b, v.Index(i))
		} else {
			b, err = d.skip(b)
		}
	}
	return b, err
}

func (d decoder) mapping(t *Type, n int, b []byte, v reflect.Value) (_ []byte, err error) {
	v.Set(reflect.MakeMapWithSize(t.typ, n))
	key, value := reflect.New(t.key.typ).Elem(), reflect.New(t.elem.typ).Elem()
	for i := range n {
		key.SetZero()
		value.SetZero()
		if b, err = d.value(t.key, b, key); err != nil {
			return nil, err
		}
		if t.key.hasAny && !key.Comparable() {
			return nil, fmt.Errorf("key %d of a map is not comparable", i)
		}
		if b, err = d.value(t.elem, b, value); err != nil {
			return nil, err
		}
		if v.SetMapIndex(key, value); v.Len() != i+1 {
			return nil, &cbor.DupMapKeyError{Key: key.Interface(), Index: i}
		}
	}
	return b, nil
}

func (d decoder) structure(t *Type, n int, b []byte, v reflect.Value) ([]byte, error) {
	found := make([]bool, len(t.fields))
	for i := range n {
		rest, err := d.skip(b)
		if err != nil {
			return nil, err
		}
		switch at := t.find(b[:len(b)-len(rest)]); {
		case at < 0 && d.library == onlyFields:
			err = &cbor.UnknownFieldError{Index: i}
		case at < 0:
			b, err = d.skip(rest)
		case found[at]:
			err = &cbor.DupMapKeyError{Key: t.fields[at].name, Index: i}
		default:
			found[at] = true
			b, err = d.field(t, t.fields[at], rest, v)
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// find returns the index of the field with a key, or -1. Like the library, it falls back to ignoring case.
func (t *Type) find(key []byte) int {
	major, n, name, ok := ReadHead(key)
	if !ok {
		return -1
	}
	var room [64]byte
	key = append(AppendHead(room[:0], major, n), name...) // in its shortest form
	at, found := slices.BinarySearchFunc(t.fields, key, func(f *field, k []byte) int {
		return bytes.Compare(f.key, k)
	})
	if found {
		return at
	}
	return slices.IndexFunc(t.fields, func(f *field) bool {
		return major == MajorText && !f.keyAsInt && len(f.name) == len(name) && bytes.EqualFold([]byte(f.name), name)
	})
}

func (d decoder) field(t *Type, f *field, b []byte, v reflect.Value) ([]byte, error) {
	for _, i := range f.index {
		if v.Kind() == reflect.Pointer {
			if v.IsNil() {
				v.Set(reflect.New(v.Type().Elem()))
			}
			v = v.Elem()
		}
		v = fieldOf(v, i)
	}
	rest, err := d.value(f.typ, b, v)
	if mismatch, ok := errors.AsType[*cbor.UnmarshalTypeError](err); ok {
		mismatch.StructFieldName = t.typ.String() + "." + f.name
	}
	return rest, err
}
