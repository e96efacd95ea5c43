package logging

import (
	"encoding"
	"encoding/json"
	"fmt"
	"log/slog"
	"reflect"
)

// snapshot returns an attribute that shares no mutable memory with the caller, and adds its size to bytes.
func snapshot(a slog.Attr, bytes *int) slog.Attr {
	a.Value = a.Value.Resolve()
	*bytes += attrOverhead
	switch a.Value.Kind() {
	case slog.KindString:
		*bytes += len(a.Value.String())
	case slog.KindGroup:
		var members []slog.Attr
		for _, member := range a.Value.Group() {
			members = append(members, snapshot(member, bytes))
		}
		a.Value = slog.GroupValue(members...)
	case slog.KindAny:
		a.Value = slog.AnyValue(snapshotAny(a.Value.Any(), bytes))
	default:
	}
	return a
}

// snapshotAny keeps errors and plain values, so that handlers can examine them. It formats all others now.
func snapshotAny(v any, bytes *int) (kept any) {
	value := reflect.ValueOf(v)
	if v == nil || isPlain(value.Type()) || value.Kind() == reflect.Pointer && value.IsNil() {
		return v
	}
	if err, ok := v.(error); ok {
		*bytes += len(fmt.Sprint(err))
		return err
	}
	if raw, ok := v.([]byte); ok {
		*bytes += len(raw)
		return append([]byte(nil), raw...)
	}
	f := formatted{text: fmt.Sprintf("%+v", v)}
	defer func() {
		if recover() != nil { // in a method of v, which slog's handlers tolerate too
			kept = f.text
		}
	}()
	if m, ok := v.(encoding.TextMarshaler); ok {
		text, err := m.MarshalText()
		if err == nil {
			f.text = string(text)
		}
	}
	f.json, _ = json.Marshal(v) // MarshalJSON falls back to the text
	*bytes += len(f.text) + len(f.json)
	return f
}

// isPlain reports whether values of a type contain no references other than strings.
func isPlain(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface, reflect.Chan, reflect.Func,
		reflect.UnsafePointer:
		return false
	case reflect.Array:
		return isPlain(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if !isPlain(field.Type) {
				return false
			}
		}
	default:
	}
	return true
}

// formatted is a value as the text and JSON handlers would have written it.
type formatted struct {
	text string
	json []byte
}

func (f formatted) String() string { return f.text }

func (f formatted) MarshalJSON() ([]byte, error) {
	if f.json == nil {
		return json.Marshal(f.text)
	}
	return f.json, nil
}
