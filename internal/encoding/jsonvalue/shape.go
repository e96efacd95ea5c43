package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

// shape describes how encoding/json fills a Go type, as far as the checker needs to know.
type shape struct {
	form form
	typ  reflect.Type
	// notNull is the type that an error names in place of null; nil: null is a value of this type.
	notNull reflect.Type
	elem    *shape  // of an array, a slice or a map; of an untyped shape, the shape itself
	fields  []field // of a struct, in order of declaration
	byName  map[string]int
}

type form byte

const (
	formScalar form = iota
	formInteger
	formStruct
	formMap
	formList
	formPointer
	// The untyped forms take any JSON value.
	formAny    // an interface: numbers become float64
	formCustom // a json.Unmarshaler
	formRaw    // json.RawMessage, which keeps the text
)

type field struct {
	name   string
	quoted bool // it has the option ",string"
	badTag bool // releases of Go differ in the name that they give it
	shape  *shape
}

var (
	unmarshalerType     = reflect.TypeFor[json.Unmarshaler]()
	textUnmarshalerType = reflect.TypeFor[encoding.TextUnmarshaler]()
	stringType          = reflect.TypeFor[string]()

	// ignoresNull lists the unmarshalers of the standard library that treat null as "leave the zero value", each
	// with a type of the same JSON. Any other unmarshaler decides for itself.
	ignoresNull = map[reflect.Type]reflect.Type{
		reflect.TypeFor[time.Time](): stringType,
		reflect.TypeFor[big.Int]():   reflect.TypeFor[float64](),
	}

	shapes sync.Map // reflect.Type to *shape
)

func shapeOf(t reflect.Type) *shape {
	s, ok := shapes.Load(t)
	if !ok {
		s, _ = shapes.LoadOrStore(t, builder{}.shape(t, true))
	}
	return s.(*shape)
}

// builder holds the shapes under construction, because a type may refer to itself.
type builder map[builderKey]*shape

type builderKey struct {
	typ     reflect.Type
	methods bool
}

// shape describes t. encoding/json looks for methods only if t has a name or is reached through a plain pointer.
func (b builder) shape(t reflect.Type, methods bool) *shape {
	if s := b[builderKey{t, methods}]; s != nil {
		return s
	}
	s := &shape{typ: t, notNull: t}
	b[builderKey{t, methods}] = s
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		s.notNull = nil
	}
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		s.form, s.elem = formRaw, s
	case methods && reflect.PointerTo(t).Implements(unmarshalerType):
		inner := &shape{form: formCustom}
		inner.elem = inner
		s.form, s.elem, s.notNull = formCustom, inner, ignoresNull[t]
	case methods && reflect.PointerTo(t).Implements(textUnmarshalerType):
		if s.notNull != nil {
			s.notNull = stringType
		}
	default:
		b.byKind(s, t)
	}
	return s
}

func (b builder) named(t reflect.Type) *shape { return b.shape(t, t.Name() != "") }

func (b builder) byKind(s *shape, t reflect.Type) {
	switch zero := reflect.Zero(t); t.Kind() {
	case reflect.Pointer:
		s.form, s.elem = formPointer, b.shape(t.Elem(), t.Name() == "")
	case reflect.Interface:
		s.form, s.elem = formAny, s
	case reflect.Map:
		s.form, s.elem = formMap, b.named(t.Elem())
	case reflect.Slice, reflect.Array:
		s.form, s.elem = formList, b.named(t.Elem())
	case reflect.Struct:
		s.form, s.byName = formStruct, map[string]int{}
		all := candidates(t, nil)
		for i, c := range all {
			if dominant(all, i) {
				s.byName[c.name] = len(s.fields)
				s.fields = append(s.fields, field{c.name, c.quoted, c.badTag, b.named(c.typ)})
			}
		}
		if t.NumField() == 0 { // there is no value that null could be mistaken for
			s.notNull = nil
		}
	default:
		if zero.CanInt() || zero.CanUint() {
			s.form = formInteger
		}
	}
}

// fieldIndex returns the field that takes a key, or -1. An exact match wins over one that differs in case.
func (s *shape) fieldIndex(key []byte) int {
	if i, ok := s.byName[string(key)]; ok {
		return i
	}
	return slices.IndexFunc(s.fields, func(f field) bool { return bytes.EqualFold(key, []byte(f.name)) })
}

// candidate is a field of a struct, or of a struct embedded in it. Another one of the same name may hide it.
type candidate struct {
	name           string
	typ            reflect.Type
	depth          int
	tagged, quoted bool
	badTag         bool
}

// candidates lists the fields of t, which is embedded in the structs outer.
func candidates(t reflect.Type, outer []reflect.Type) (all []candidate) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		target := f.Type
		if target.Kind() == reflect.Pointer && target.Name() == "" {
			target = target.Elem()
		}
		embedded := f.Anonymous && target.Kind() == reflect.Struct
		tag := f.Tag.Get("json")
		if tag == "-" || !f.IsExported() && !embedded {
			continue
		}
		parts := strings.Split(tag, ",")
		c := candidate{name: f.Name, typ: f.Type, depth: len(outer), quoted: slices.Contains(parts[1:], "string")}
		if c.tagged = isName(parts[0]); c.tagged {
			c.name = parts[0]
		}
		c.badTag = parts[0] != "" && !c.tagged
		if embedded && !c.tagged {
			all = append(all, candidates(target, append(outer, t))...)
		} else {
			all = append(all, c)
		}
	}
	return all
}

// isName reports whether encoding/json accepts the name in a tag.
func isName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		ascii := r >= ' ' && r <= '~' && !strings.ContainsRune("\"'`\\", r)
		return !ascii && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}

// dominant reports whether all[i] hides all others of its name: it is less deeply embedded, or it alone has a tag.
func dominant(all []candidate, i int) bool {
	c := all[i]
	for j, o := range all {
		hides := c.depth < o.depth || c.depth == o.depth && c.tagged && !o.tagged
		if j != i && o.name == c.name && !hides {
			return false
		}
	}
	return true
}
