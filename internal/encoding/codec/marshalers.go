package codec

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"
)

// format is a pair of methods that the library does not use. Its output is a CBOR string, which cannot be mistaken for
// the field-by-field encoding of a struct, slice or map. An older release fails to decode it rather than reading zero.
type format struct {
	method    string
	tag       []byte
	major     byte
	marshal   func(pointer any) ([]byte, error)
	unmarshal func(pointer any, b []byte) error
}

var (
	textFormat = &format{
		method: "MarshalText", major: MajorText,
		marshal:   func(p any) ([]byte, error) { return p.(encoding.TextMarshaler).MarshalText() },
		unmarshal: func(p any, b []byte) error { return p.(encoding.TextUnmarshaler).UnmarshalText(b) },
	}
	jsonFormat = &format{
		method: "MarshalJSON", tag: AppendHead(nil, MajorTag, tagJSON), major: MajorBytes,
		marshal: func(p any) ([]byte, error) {
			if m, ok := p.(json.Marshaler); ok {
				return m.MarshalJSON()
			}
			return JSON(nil, &p)
		},
		unmarshal: func(p any, b []byte) error { return p.(json.Unmarshaler).UnmarshalJSON(b) },
	}
	// The text of a big.Float lacks its precision, and parses to another number.
	floatFormat = &format{
		method: "GobEncode", major: MajorBytes,
		marshal:   func(p any) ([]byte, error) { return p.(*big.Float).GobEncode() },
		unmarshal: func(p any, b []byte) error { return p.(*big.Float).GobDecode(b) },
	}
)

func formatsOf(t reflect.Type) (formats []*format) {
	switch kind := t.Kind(); {
	case t == bigFloatType:
		return []*format{floatFormat}
	case kind != reflect.Struct && kind != reflect.Slice && kind != reflect.Map:
		return nil
	}
	if has[encoding.TextMarshaler](t) && has[encoding.TextUnmarshaler](t) {
		formats = append(formats, textFormat)
	}
	if has[json.Unmarshaler](t) {
		formats = append(formats, jsonFormat)
	}
	return formats
}

// fieldsOrFormat encodes a value field by field if that loses nothing, and otherwise in the first format that does.
func (e *encoder) fieldsOrFormat(t *Type, v reflect.Value) *valueError {
	if e.inAny { // the receiver would not know which method to call
		return e.builtin(t, v)
	}
	if t.typ == bigRatType && isZero(v) { // 0/1 has a denominator, but reads back equal without it
		v = reflect.Zero(t.typ)
	}
	// A marshaler often writes a field that is tagged json:"-" in another form.
	if slices.ContainsFunc(t.jsonSkipped, func(p place) bool { return p.isSet(v) }) && e.format(t, v, true) == nil {
		return nil
	}
	before := *e
	e.mode, e.noAny = max(e.mode, Reply), e.noAny || e.mode == Stored || e.mode == Unchecked
	err := e.builtin(t, v)
	if err == nil || err.final {
		e.mode, e.noAny = before.mode, before.noAny
		return err
	}
	before.buf, before.spare = e.buf[:len(before.buf)], e.spare
	*e = before
	if err = e.format(t, v, false); err == nil || e.exact() {
		return err
	}
	return e.builtin(t, v)
}

// format encodes a value in the first of its formats from which it reads back equal.
func (e *encoder) format(t *Type, v reflect.Value, withJSONSkipped bool) (failure *valueError) {
	for _, f := range t.formats {
		b, err := call(func() ([]byte, error) { return f.marshal(pointerTo(v)) })
		if err == nil && f.major == MajorText && !utf8.Valid(b) {
			err = errors.New("its output is not valid UTF-8")
		}
		if err != nil {
			failure = t.errMarshal(f.method, err)
			continue
		}
		failure = t.verify(v, f.method, withJSONSkipped, func(p any) error { return f.unmarshal(p, b) })
		if failure == nil {
			e.buf = appendString(append(e.buf, f.tag...), f.major, b)
			return nil
		}
	}
	return failure
}

// custom encodes a value for which the library calls a method, and verifies that it reads back equal.
func (e *encoder) custom(t *Type, v reflect.Value) *valueError {
	if e.inAny && e.exact() && t.typ.Size() > 0 {
		return errInInterface(t)
	}
	if t.binaryPair && (t.trusted || t.pointerFree) && e.exact() && v.CanAddr() && e.identical(t, v) {
		return nil
	}
	start := len(e.buf)
	method, data, err := e.marshal(t, v)
	inherits := e.mode == Transient && t.embeds != nil && t.typ.NumField() > 1
	if err != nil || !e.exact() && !inherits {
		return err
	}
	encoded := e.buf[start:]
	decode := func(p any) error {
		if t.binaryPair {
			return p.(encoding.BinaryUnmarshaler).UnmarshalBinary(data)
		}
		return sent.Unmarshal(encoded[:len(encoded):len(encoded)], p)
	}
	if err = t.verify(v, method, false, decode); err == nil || !isZero(v) {
		return err
	}
	// An unmarshaler may initialize what is nil in the zero value. That loses nothing if the encoding stays the same.
	again, other := reflect.New(t.typ), encoder{}
	if try(decode, again.Interface()) == nil {
		if _, _, failed := other.marshal(t, again.Elem()); failed == nil && bytes.Equal(other.buf, encoded) {
			return nil
		}
	}
	return err
}

// spare is the value into which identical decodes.
type spare struct {
	typ         *Type
	value       *reflect.Value
	unmarshaler encoding.BinaryUnmarshaler
}

// identical is the fast path of custom for types such as UUIDs, of which a state may have thousands. It encodes the
// value only if it reads back bit for bit.
func (e *encoder) identical(t *Type, v reflect.Value) bool {
	defer func() { _ = recover() }() // the general path reports it
	data, err := v.Addr().Interface().(encoding.BinaryMarshaler).MarshalBinary()
	if err != nil {
		return false
	}
	if s := &e.spare; !t.trusted {
		if s.typ != t {
			if s.typ != nil {
				s.typ.release(s.value)
			}
			s.typ, s.value = t, t.borrow()
			s.unmarshaler = pointerTo(*s.value).(encoding.BinaryUnmarshaler)
		}
		s.value.SetZero()
		if s.unmarshaler.UnmarshalBinary(data) != nil || !bytes.Equal(memoryOf(v), memoryOf(*s.value)) {
			return false
		}
	}
	e.buf = appendString(e.buf, MajorBytes, data)
	return true
}

// marshal encodes a value as the library does. It returns the method that matters, and its output.
func (e *encoder) marshal(t *Type, v reflect.Value) (method string, data []byte, _ *valueError) {
	var err error
	switch t.class {
	case byBinaryMethod:
		method = "MarshalBinary"
		data, err = call(pointerTo(v).(encoding.BinaryMarshaler).MarshalBinary)
		e.buf = AppendHead(e.buf, MajorBytes, uint64(len(data)))
	case byCBORMethod:
		method = "MarshalCBOR"
		if data, err = call(pointerTo(v).(cbor.Marshaler).MarshalCBOR); err == nil {
			err = definite.Wellformed(data)
		}
	case asTag:
		method = "MarshalCBOR"
		tag := pointerTo(v).(*cbor.Tag)
		if tag.Number == 0 && tag.Content == nil {
			e.buf = append(e.buf, Null)
			return method, nil, nil
		}
		e.buf = AppendHead(e.buf, MajorTag, tag.Number)
		return method, nil, e.value(For[any](), reflect.ValueOf(&tag.Content).Elem())
	default:
		return "its unmarshaler", nil, e.builtin(t, v)
	}
	if err != nil {
		return method, nil, t.errMarshal(method, err)
	}
	e.buf = append(e.buf, data...)
	return method, data, nil
}

func (t *Type) errMarshal(method string, cause error) *valueError {
	err := errorf("cannot be encoded by %s of %s: %v", method, nameOf(t.typ), cause)
	err.cause = cause
	return err
}

// verify decodes what a method has written for v, and compares the result with v.
func (t *Type) verify(v reflect.Value, method string, withJSONSkipped bool, decode func(any) error) *valueError {
	if t.trusted {
		return nil
	}
	got := t.borrow()
	defer t.release(got)
	if err := try(decode, pointerTo(*got)); err != nil {
		return errorf("cannot be decoded after %s (%v): %s", method, err,
			t.advice("give "+nameOf(t.typ)+" a matching unmarshaler with a pointer receiver"))
	}
	c := comparison{withJSONSkipped: withJSONSkipped}
	if c.equal(v, *got) {
		return nil
	}
	err := errorf("does not read back equal through %s of %s: %s", method, nameOf(t.typ),
		t.advice(`correct the methods, or tag a field that need not be kept cbor:"-"`))
	for _, step := range c.path {
		err = err.in(step)
	}
	return err
}

func (t *Type) advice(otherwise string) string {
	if t.embeds == nil {
		return otherwise
	}
	return fmt.Sprintf("if the method comes from the embedded %s, give that field a name; otherwise %s", t.embeds,
		otherwise)
}

// call and try turn a panic into an error. A method that is promoted from a nil embedded pointer panics.
func call(marshal func() ([]byte, error)) (_ []byte, err error) {
	defer recoverTo(&err)
	return marshal()
}

func try(decode func(any) error, pointer any) (err error) {
	defer recoverTo(&err)
	return decode(pointer)
}

func recoverTo(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("panic: %v", r)
	}
}
