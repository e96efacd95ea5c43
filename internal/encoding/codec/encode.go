package codec

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"sync"
	"time"
	"unicode/utf8"
)

type encoder struct {
	buf     []byte
	entries []entry // of the maps that are being written
	spare   spare
	mode    Mode
	depth   int
	inKey   bool // within a map key
	inAny   bool // within an interface
	noAny   bool // an interface must be nil, since an enclosing type has a marshaler that restores it
}

// entry locates a map entry in the buffer.
type entry struct{ key, value, end int }

var encoders = sync.Pool{New: func() any { return new(encoder) }}

// maxPooled bounds a buffer that is reused. A state is encoded after each command, and may have 8 MiB.
const maxPooled = 16 << 20

// Encode returns a new slice with head followed by the encoding of the value that pointer points to.
func (t *Type) Encode(head []byte, pointer any, m Mode) ([]byte, error) {
	e := encoders.Get().(*encoder)
	*e = encoder{buf: append(e.buf[:0], head...), entries: e.entries[:0], mode: m}
	err := e.value(t, reflect.ValueOf(pointer).Elem())
	if body := e.buf[len(head):]; err == nil && m == Message && len(body) > maxMessageDepth {
		if limit := messageLimits.Wellformed(body); limit != nil {
			err = errorf("exceeds a limit of messages (%v): flatten it, or split it into several", limit)
		}
	}
	var out []byte
	if err == nil {
		out = bytes.Clone(e.buf)
	}
	if e.spare.typ != nil {
		e.spare.typ.release(e.spare.value)
	}
	if cap(e.buf) <= maxPooled {
		encoders.Put(e)
	}
	if err != nil {
		return nil, err.in(nameOf(t.typ))
	}
	return out, nil
}

// exact reports whether every value must read back equal.
func (e *encoder) exact() bool { return e.mode >= Reply }

func (e *encoder) value(t *Type, v reflect.Value) *valueError {
	switch {
	case t.custom:
		return e.custom(t, v)
	case t.formats != nil:
		return e.fieldsOrFormat(t, v)
	}
	return e.builtin(t, v)
}

// builtin encodes a value without its marshalers.
func (e *encoder) builtin(t *Type, v reflect.Value) (err *valueError) {
	if t.class != byKind {
		return e.special(t, v)
	}
	switch t.kind {
	case reflect.Bool:
		if v.Bool() {
			e.buf = append(e.buf, True)
		} else {
			e.buf = append(e.buf, False)
		}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		e.buf = AppendInt(e.buf, v.Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		e.buf = AppendHead(e.buf, MajorUint, v.Uint())
	case reflect.Float32, reflect.Float64:
		if e.inKey && e.exact() && math.IsNaN(v.Float()) {
			return errorf("is NaN, which no lookup finds: use another key")
		}
		e.buf = AppendFloat(e.buf, v.Float())
	case reflect.String:
		s := v.String()
		if e.exact() && !utf8.ValidString(s) {
			return errInvalidUTF8()
		}
		e.buf = appendString(e.buf, MajorText, s)
	default:
		if e.depth++; e.depth > maxDepth {
			return &valueError{cause: errTooDeep, final: true}
		}
		switch t.kind {
		case reflect.Struct:
			err = e.structure(t, v)
		case reflect.Slice, reflect.Array:
			err = e.list(t, v)
		case reflect.Map:
			err = e.mapping(t, v)
		case reflect.Pointer:
			err = e.pointer(t, v)
		default:
			err = e.dynamic(t, v)
		}
		e.depth--
	}
	return err
}

func errInvalidUTF8() *valueError {
	return errorf("is not valid UTF-8: use []byte for binary data, or strings.ToValidUTF8")
}

func (e *encoder) special(t *Type, v reflect.Value) *valueError {
	switch t.class {
	case asTime:
		return e.time(*pointerTo(v).(*time.Time))
	case asBigInt:
		e.bigInt(pointerTo(v).(*big.Int))
	case asBytes:
		if t.kind == reflect.Array {
			v = addressable(v)
		} else if v.IsNil() {
			e.buf = append(e.buf, Null)
			break
		}
		e.buf = appendString(e.buf, MajorBytes, v.Bytes())
	default:
		return errorf(`is a %s, which cannot be encoded: use another type, or tag the field cbor:"-"`, t.kind)
	}
	return nil
}

// The CBOR tags in use.
const (
	tagTimeText    = 0
	tagTimeSeconds = 1
	tagBigInt      = 2
	tagNegativeBig = 3
	tagJSON        = 262
)

// time writes RFC 3339 text with nanoseconds and the offset from UTC. That format cannot express an offset with
// seconds, so such a time is written in UTC. Nor can it express a year outside 0 to 9999, which is written as seconds.
func (e *encoder) time(t time.Time) *valueError {
	if t.IsZero() {
		e.buf = append(e.buf, Null)
		return nil
	}
	const firstSecond, lastSecond, day = -62167219200, 253402300799, 24 * 3600
	inRange := func(second int64) bool { return second >= firstSecond && second <= lastSecond }
	if !inRange(t.Unix()) {
		if e.exact() && t.Nanosecond() != 0 {
			return errorf("is outside the years 0 to 9999, where only whole seconds are kept: truncate it")
		}
		e.buf = AppendInt(AppendHead(e.buf, MajorTag, tagTimeSeconds), t.Unix())
		return nil
	}
	if _, offset := t.Zone(); offset%60 != 0 || offset <= -day || offset >= day || !inRange(t.Unix()+int64(offset)) {
		t = t.UTC()
	}
	e.timeText(t)
	return nil
}

func (e *encoder) timeText(t time.Time) {
	var room [len(time.RFC3339Nano)]byte
	text := t.AppendFormat(room[:0], time.RFC3339Nano)
	e.buf = appendString(AppendHead(e.buf, MajorTag, tagTimeText), MajorText, text)
}

func (e *encoder) bigInt(n *big.Int) {
	major, tag := byte(MajorUint), uint64(tagBigInt)
	if n.Sign() < 0 {
		major, tag, n = MajorNegative, tagNegativeBig, new(big.Int).Not(n)
	}
	if n.IsUint64() {
		e.buf = AppendHead(e.buf, major, n.Uint64())
	} else {
		e.buf = appendString(AppendHead(e.buf, MajorTag, tag), MajorBytes, n.Bytes())
	}
}

func (e *encoder) pointer(t *Type, v reflect.Value) *valueError {
	if v.IsNil() {
		e.buf = append(e.buf, Null)
		return nil
	}
	if e.inKey && e.exact() {
		return errorf("%s", pointerKey)
	}
	return e.notNull(t.elem, v.Elem())
}

const pointerKey = "is a pointer, which no lookup finds after decoding: use the value or an ID as the key"

// notNull encodes the target of a pointer. A null would read back as a nil pointer.
func (e *encoder) notNull(t *Type, v reflect.Value) *valueError {
	start := len(e.buf)
	if err := e.value(t, v); err != nil || e.buf[start] != Null && e.buf[start] != undefined {
		return err
	}
	switch {
	case t.custom:
	case t.class == asTime:
		e.buf = e.buf[:start]
		e.timeText(time.Time{})
		return nil
	case t.class == asBytes:
		e.buf[start] = MajorBytes
		return nil
	case t.kind == reflect.Slice:
		e.buf[start] = MajorList
		return nil
	case t.kind == reflect.Map:
		e.buf[start] = MajorMap
		return nil
	}
	if !e.exact() {
		return nil
	}
	return errorf("points to a value that is encoded as null, and would read back as nil: set it to nil, or put " +
		"the value in a struct")
}

// dynamic encodes the value in an interface. Its Go type is not encoded, so it must be generic data.
func (e *encoder) dynamic(t *Type, v reflect.Value) *valueError {
	if v.IsNil() {
		e.buf = append(e.buf, Null)
		return nil
	}
	v = v.Elem()
	in := Of(v.Type())
	hashable := in.class == asTime || in.class == byKind && in.kind != reflect.Array
	if e.exact() && (e.noAny || t.typ.NumMethod() > 0 || e.inKey && !hashable) {
		return errInInterface(in)
	}
	outer := e.inAny
	e.inAny = true
	var err *valueError
	if in.class == asTime {
		err = e.notNull(in, v)
	} else {
		err = e.value(in, v)
	}
	e.inAny = outer
	return err
}

func errInInterface(t *Type) *valueError {
	return errorf("is a %s in an interface, which does not record its type: declare the concrete type", nameOf(t.typ))
}

func (e *encoder) head(major byte, n int) *valueError {
	if e.mode == Message && n > maxMessageElements {
		return errorf("has %d elements, and a slice or map in a message may have %d: split it into several messages",
			n, maxMessageElements)
	}
	e.buf = AppendHead(e.buf, major, uint64(n))
	return nil
}

func (e *encoder) list(t *Type, v reflect.Value) *valueError {
	if t.kind == reflect.Slice && v.IsNil() {
		e.buf = append(e.buf, Null)
		return nil
	}
	if err := e.head(MajorList, v.Len()); err != nil {
		return err
	}
	for i := range v.Len() {
		if err := e.value(t.elem, v.Index(i)); err != nil {
			return err.in(fmt.Sprintf("[%d]", i))
		}
	}
	return nil
}

func (e *encoder) mapping(t *Type, v reflect.Value) *valueError {
	if v.IsNil() {
		e.buf = append(e.buf, Null)
		return nil
	}
	if err := e.head(MajorMap, v.Len()); err != nil || v.Len() == 0 {
		return err
	}
	if t.typ == reflect.TypeFor[map[string]string]() && !e.exact() {
		return e.stringMap(v.Interface().(map[string]string))
	}
	key, value := t.key.borrow(), t.elem.borrow()
	defer t.key.release(key)
	defer t.elem.release(value)
	first := len(e.entries)
	for i := v.MapRange(); i.Next(); {
		key.SetIterKey(i)
		value.SetIterValue(i)
		at := entry{key: len(e.buf)}
		e.inKey = true
		err := e.value(t.key, *key)
		if e.inKey = false; err != nil {
			return err.in("[key]")
		}
		at.value = len(e.buf)
		if err := e.value(t.elem, *value); err != nil {
			return err.in(keyStep(*key))
		}
		at.end = len(e.buf)
		e.entries = append(e.entries, at)
	}
	return e.sort(first)
}

// stringMap writes the entries without reflection or checks, for the messages of non-durable kinds.
func (e *encoder) stringMap(m map[string]string) *valueError {
	first := len(e.entries)
	for key, value := range m {
		at := entry{key: len(e.buf)}
		e.buf = appendString(e.buf, MajorText, key)
		at.value = len(e.buf)
		e.buf = appendString(e.buf, MajorText, value)
		at.end = len(e.buf)
		e.entries = append(e.entries, at)
	}
	return e.sort(first)
}

func keyStep(key reflect.Value) string {
	switch {
	case key.Kind() == reflect.String:
		return fmt.Sprintf("[%.40q]", key.String())
	case key.CanInt():
		return fmt.Sprintf("[%d]", key.Int())
	case key.CanUint():
		return fmt.Sprintf("[%d]", key.Uint())
	}
	return "[…]"
}

// sort pops the entries from first on and orders them by key in the buffer, so that equal maps have equal encodings.
func (e *encoder) sort(first int) *valueError {
	entries := e.entries[first:]
	e.entries = e.entries[:first]
	if len(entries) < 2 {
		return nil
	}
	b, start, end := e.buf, entries[0].key, len(e.buf)
	compare := func(x, y entry) int { return bytes.Compare(b[x.key:x.value], b[y.key:y.value]) }
	slices.SortFunc(entries, compare)
	for i, at := range entries {
		if i > 0 && e.exact() && compare(entries[i-1], at) == 0 {
			return errorf("has two keys with the same encoding, such as one time in two locations: normalize the " +
				"keys, times with UTC()")
		}
		b = append(b, b[at.key:at.end]...)
	}
	copy(b[start:], b[end:])
	e.buf = b[:end]
	return nil
}
