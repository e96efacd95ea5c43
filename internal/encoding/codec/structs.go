package codec

import (
	"encoding"
	"reflect"
	"slices"
	"unicode/utf8"
	"unsafe"

	"github.com/fxamacker/cbor/v2"
)

func (e *encoder) structure(t *Type, v reflect.Value) *valueError {
	if t.invalid != "" {
		return errorf("%s", t.invalid)
	}
	if e.inAny && e.exact() {
		return errInInterface(t)
	}
	for i := range t.hidden {
		if h := &t.hidden[i]; e.mode >= h.from && h.isSet(v) {
			return errorf("would be lost, as %s", h.reason).in(h.path)
		}
	}
	var needed []*field
	if t.pointers != nil {
		var err *valueError
		if needed, err = e.embeddedPointers(t, v); err != nil {
			return err
		}
	}
	major := byte(MajorMap)
	if t.toArray {
		major = MajorList
	}
	start := len(e.buf)
	e.buf = AppendHead(e.buf, major, uint64(len(t.fields)))
	body, written := len(e.buf), 0
	var base unsafe.Pointer
	if v.CanAddr() && !t.toArray {
		base = unsafe.Pointer(v.UnsafeAddr())
	}
	for _, f := range t.fields {
		if base != nil && f.quick != reflect.Invalid {
			if n, ok := e.quickField(f, unsafe.Add(base, f.offset)); ok {
				written += n
				continue
			}
		}
		var value reflect.Value
		if f.direct {
			value = v.Field(f.index[0])
		} else {
			value = f.in(v)
		}
		if !t.toArray {
			if !value.IsValid() || (f.omitEmpty || f.omitZero) && f.omits(value) && !slices.Contains(needed, f) {
				continue
			}
			e.buf = append(e.buf, f.key...)
		}
		if written++; !value.IsValid() {
			e.buf = append(e.buf, Null)
		} else if err := e.value(f.typ, value); err != nil {
			return err.in(f.path)
		}
	}
	if written < len(t.fields) {
		var room [9]byte
		e.buf = slices.Replace(e.buf, start, body, AppendHead(room[:0], major, uint64(written))...)
	}
	return nil
}

// quickField writes a field of one of the most common types without reflection, which pays for the UTF-8 check. It
// returns the number of fields written, and leaves errors to the general path.
func (e *encoder) quickField(f *field, p unsafe.Pointer) (written int, ok bool) {
	var n int64
	switch f.quick {
	case reflect.String:
		s := *(*string)(p)
		if s == "" && f.omitEmpty {
			return 0, true
		}
		if e.exact() && !utf8.ValidString(s) {
			return 0, false
		}
		e.buf = append(AppendHead(append(e.buf, f.key...), MajorText, uint64(len(s))), s...)
		return 1, true
	case reflect.Int:
		n = int64(*(*int)(p))
	case reflect.Int64:
		n = *(*int64)(p)
	default:
		return 0, false
	}
	if n == 0 && f.omitEmpty {
		return 0, true
	}
	e.buf = AppendInt(append(e.buf, f.key...), n)
	return 1, true
}

// embeddedPointers returns the fields that must be written even if they are empty. An embedded pointer is allocated
// only when one of its fields is decoded.
func (e *encoder) embeddedPointers(t *Type, v reflect.Value) (needed []*field, err *valueError) {
	for _, p := range t.pointers {
		pointer := p.in(v)
		isNil := !pointer.IsValid() || pointer.IsNil()
		var present *field
		written := false
		for _, f := range t.fields {
			if !f.within(p) {
				continue
			}
			if value := f.in(v); value.IsValid() {
				present, written = f, written || !f.omits(value)
			} else if isNil && t.toArray && e.exact() {
				return nil, errorf("is a nil embedded pointer, which toarray cannot express: give the field a name").
					in(p.path)
			}
		}
		switch {
		case isNil || written:
		case present != nil:
			needed = append(needed, present)
		case e.exact():
			return nil, errorf("is an embedded pointer without encoded fields, and would read back as nil: give the " +
				"field a name").in(p.path)
		}
	}
	return needed, nil
}

// omits reports whether the field is left out: the library would omit it, and it would read back equal.
func (f *field) omits(v reflect.Value) bool {
	if k := f.typ.kind; k == reflect.Pointer || k == reflect.Interface {
		return (f.omitEmpty || f.omitZero) && v.IsNil()
	}
	return (f.omitEmpty && f.typ.isEmpty(v) || f.omitZero && f.typ.claimsZero(v)) && isZero(v)
}

// isEmpty is the library's rule for omitempty.
func (t *Type) isEmpty(v reflect.Value) bool {
	switch t.class {
	case asTime, asBigInt, asTag, unsupported:
		return false
	case byCBORMethod:
		if t.kind == reflect.Struct || t.typ.PkgPath() != reflect.TypeFor[cbor.RawMessage]().PkgPath() {
			return false
		}
	case byBinaryMethod:
		b, err := call(pointerTo(v).(encoding.BinaryMarshaler).MarshalBinary)
		return err == nil && len(b) == 0
	}
	switch t.kind {
	case reflect.String, reflect.Slice, reflect.Array, reflect.Map:
		return v.Len() == 0
	case reflect.Struct:
		return !slices.ContainsFunc(t.fields, func(f *field) bool {
			value := f.in(v)
			return t.toArray || !f.omitEmpty || value.IsValid() && !f.typ.isEmpty(value)
		})
	}
	return v.IsZero()
}

// claimsZero is the library's rule for omitzero.
func (t *Type) claimsZero(v reflect.Value) bool {
	switch {
	case t.toArray:
		return len(t.fields) == 0
	case t.zeroMethod:
		return pointerTo(v).(zeroer).IsZero()
	}
	return v.IsZero()
}

type zeroer interface{ IsZero() bool }
