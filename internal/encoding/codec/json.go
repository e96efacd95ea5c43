package codec

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Preformatted is a value with JSON that is known to be valid, which encoding/json would check again.
type Preformatted interface {
	// AppendPreformatted appends the value's JSON, or returns nil to leave that to encoding/json.
	AppendPreformatted(Buffer) []byte
}

// Buffer keeps the types of users from implementing Preformatted.
type Buffer []byte

// JSON returns a new slice with head followed by the JSON of *v, without HTML escaping. It takes a pointer so that
// marshalers with pointer receivers, such as that of big.Int, are called. All Go releases give the same bytes.
func JSON(head []byte, v any) ([]byte, error) {
	start := append(make([]byte, 0, 64), head...)
	switch v := v.(type) { // in a module, reflection takes longer for these than a small handler does
	case *int64:
		if v != nil {
			return strconv.AppendInt(start, *v, 10), nil
		}
	case Preformatted:
		if b := v.AppendPreformatted(start); b != nil {
			return b, nil
		}
	case *int:
		if v != nil {
			return strconv.AppendInt(start, int64(*v), 10), nil
		}
	}
	b := bytes.NewBuffer(start)
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return keepRawSeparators(b.Bytes()[:b.Len()-1], len(head), v), nil // without the newline
}

// CheckJSON reports what encoding/json has silently changed when it encoded *v as b. It replaces invalid UTF-8, and
// writes {} for a map value whose marshaler has a pointer receiver. The value is inspected only if b shows such a
// trace.
func CheckJSON(v any, b []byte) error {
	has := func(trace string) bool { return bytes.Contains(b, []byte(trace)) }
	// Go 1.26 escapes the replacement character, and Go 1.27 does not.
	if _, ok := v.(Preformatted); ok || !has(`\ufffd`) && !has("\ufffd") && !has("{}") {
		return nil
	}
	return walkJSON(v, checkText)
}

// checkText finds invalid UTF-8, and values whose marshaler is not called.
func checkText(v reflect.Value) *valueError {
	switch t := v.Type(); {
	case marshalsItself(v):
	case v.Kind() == reflect.String && !utf8.ValidString(v.String()):
		return errInvalidUTF8()
	case v.Kind() == reflect.Struct && hasJSONMarshaler(reflect.PointerTo(t)) && len(Of(t).fields) == 0 && !v.IsZero():
		return errorf("would be written as {}, since its marshaler needs a pointer: use *%s", t)
	}
	return nil
}

func hasJSONMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func marshalsItself(v reflect.Value) bool {
	return hasJSONMarshaler(v.Type()) || v.CanAddr() && hasJSONMarshaler(reflect.PointerTo(v.Type()))
}

// walkJSON calls check for *v and for the values within it that encoding/json visits, and returns the first error.
func walkJSON(v any, check func(reflect.Value) *valueError) error {
	w := jsonWalk{check: check}
	if err := w.visit(reflect.ValueOf(v).Elem(), 0); err != nil {
		return err.in(nameOf(reflect.TypeOf(v).Elem()))
	}
	return nil
}

type jsonWalk struct {
	check   func(reflect.Value) *valueError
	inCycle bool // through a field that encoding/json ignores; it ends the walk
}

func (w *jsonWalk) visit(v reflect.Value, depth int) *valueError {
	w.inCycle = w.inCycle || depth > maxDepth
	if !v.IsValid() || w.inCycle {
		return nil
	}
	if err := w.check(v); err != nil || marshalsItself(v) {
		return err
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return w.visit(v.Elem(), depth+1)
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			if err := w.visit(v.Index(i), depth+1); err != nil {
				return err.in(fmt.Sprintf("[%d]", i))
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			if err := w.visit(key, depth+1); err != nil {
				return err.in("[key]")
			}
			if err := w.visit(value, depth+1); err != nil {
				return err.in(keyStep(key))
			}
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.Tag.Get("json") == "-" || !f.IsExported() && !f.Anonymous || isOmittedTime(f, value) {
				continue
			}
			if err := w.visit(value, depth+1); err != nil {
				return err.in("." + f.Name)
			}
		}
	}
	return nil
}

// isOmittedTime reports whether a field is a time that omitzero leaves out.
func isOmittedTime(f reflect.StructField, v reflect.Value) bool {
	_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
	v = reflect.Indirect(v)
	if !v.IsValid() || v.Type() != timeType || !v.CanInterface() || !strings.Contains(options, "omitzero") {
		return false
	}
	t, _ := reflect.TypeAssert[time.Time](v)
	return t.IsZero()
}
