package codec

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"sync"
	"unicode"
)

// VerifyJSON returns an error if b, the JSON of *v, does not read back equal. Plain types are not decoded.
func VerifyJSON(v any, b []byte) error {
	t := reflect.TypeOf(v).Elem()
	if isPlainJSON(t) {
		return nil
	}
	got := reflect.New(t).Interface()
	if try(func(p any) error { return json.Unmarshal(b, p) }, got) != nil { // its text may quote the value
		return errorf("cannot be decoded from its own JSON: give each marshaler a matching unmarshaler, and name " +
			"embedded fields that have one").in(nameOf(t))
	}
	c := comparison{fromJSON: true}
	if c.equal(reflect.ValueOf(v).Elem(), reflect.ValueOf(got).Elem()) {
		return nil
	}
	err := errorf(`does not read back equal from JSON: give it a JSON name of its own, name an embedded field that ` +
		`has a marshaler, or correct the marshalers; tag it json:"-" if it may be lost`)
	for _, step := range c.path {
		err = err.in(step)
	}
	return err.in(nameOf(t))
}

// sameJSON accepts the differences that JSON causes without losing data: in the notation of raw values, in the types
// within an interface, and where an unmarshaler initializes a zero value.
func sameJSON(a, b reflect.Value) bool {
	t := a.Type()
	inAny := t.Kind() == reflect.Interface && t.NumMethod() == 0
	if !inAny && !isRawJSON(t) && (!a.IsZero() || !hasJSONMethod(t)) {
		return false
	}
	x, errX := call(func() ([]byte, error) { return json.Marshal(pointerTo(a)) })
	if inAny {
		var decoded any
		return errX == nil && json.Unmarshal(x, &decoded) == nil && reflect.DeepEqual(decoded, b.Interface())
	}
	y, errY := call(func() ([]byte, error) { return json.Marshal(pointerTo(b)) })
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

func isRawJSON(t reflect.Type) bool {
	return t == reflect.TypeFor[json.RawMessage]() || t == reflect.TypeFor[json.Number]()
}

func hasJSONMethod(t reflect.Type) bool {
	return has[json.Marshaler](t) || has[json.Unmarshaler](t) || has[encoding.TextMarshaler](t) ||
		has[encoding.TextUnmarshaler](t)
}

var plainJSONTypes sync.Map // reflect.Type → bool

// isPlainJSON reports whether encoding/json preserves every value of a type. In doubt it says no.
func isPlainJSON(t reflect.Type) bool {
	plain, known := plainJSONTypes.Load(t)
	if !known {
		plain = plainTypes{}.value(t)
		plainJSONTypes.Store(t, plain)
	}
	return plain.(bool)
}

// plainTypes has the types that have been visited.
type plainTypes map[reflect.Type]bool

func (seen plainTypes) value(t reflect.Type) bool {
	if seen[t] || t == timeType || isRawJSON(t) {
		return true
	}
	if seen[t] = true; hasJSONMethod(t) {
		return false
	}
	switch t.Kind() {
	case reflect.Pointer:
		switch t.Elem().Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface: // there is only one null
			return false
		}
		return seen.value(t.Elem())
	case reflect.Slice, reflect.Array:
		return seen.value(t.Elem())
	case reflect.Map:
		return seen.value(t.Key()) && seen.value(t.Elem())
	case reflect.Struct:
		return seen.fields(t, map[string]bool{})
	}
	return true
}

// unusualInName reports whether encoding/json might ignore a tag that has r in its name.
func unusualInName(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-.$@", r)
}

// fields adds the names of a struct's fields, including promoted ones, and rejects a name that is taken.
func (seen plainTypes) fields(t reflect.Type, names map[string]bool) bool {
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		switch {
		case tag == "-", !f.IsExported() && !f.Anonymous && holdsNoData(f):
			continue
		case f.Anonymous && name == "":
			if f.Type.Kind() == reflect.Struct && (holdsNoData(f) || seen.fields(f.Type, names)) {
				continue
			}
			return false
		}
		name = cmp.Or(name, f.Name)
		decidesZero := f.Type != timeType && has[interface{ IsZero() bool }](indirect(f.Type))
		if !f.IsExported() || names[name] || strings.ContainsFunc(name, unusualInName) ||
			decidesZero && strings.Contains(options, "omitzero") || !seen.value(f.Type) {
			return false
		}
		names[name] = true
	}
	return true
}
