package codec

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// Storable returns an error if the type is unsuitable for a state or an event whatever its values are. It accepts
// every type that an earlier release accepted. What only some values lose is left to Encode and Warnings.
func (t *Type) Storable() error { return storable(t.typ, t.typ.String(), map[reflect.Type]bool{}) }

func storable(t reflect.Type, path string, seen map[reflect.Type]bool) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	switch class := classOf(t); {
	case class == unsupported:
		return fmt.Errorf("%s is a %s, which cannot be kept", path, t.Kind())
	case class != byKind && class != asTag, formatsOf(t) != nil:
		return nil
	}
	switch t.Kind() {
	case reflect.Map:
		if err := storable(t.Key(), path+" (key)", seen); err != nil {
			return err
		}
		return storable(t.Elem(), path, seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return storable(t.Elem(), path, seen)
	case reflect.Struct:
		for f := range t.Fields() {
			name := path + "." + f.Name
			if tagOf(f) == "-" || f.Name == "_" {
				continue
			}
			if !f.IsExported() && !f.Anonymous {
				return fmt.Errorf(`%s would be lost, as it is not exported: export it, or mark it with cbor:"-"`, name)
			}
			if err := storable(f.Type, name, seen); err != nil {
				return err
			}
		}
	case reflect.Interface:
		if isMarshalerInterface(t) {
			return nil
		}
		return fmt.Errorf("%s is an interface, which does not record its type: declare the concrete type", path)
	}
	return nil
}

// isMarshalerInterface reports whether t is the one kind of interface that earlier releases accepted in a state.
func isMarshalerInterface(t reflect.Type) bool {
	return t.Kind() == reflect.Interface &&
		(t.Implements(reflect.TypeFor[cbor.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.BinaryMarshaler]()))
}

// Warnings describes the fields of a stored type that are not stored, and those for which Encode refuses values.
func (t *Type) Warnings() []string {
	w := warnings{seen: map[*Type]bool{}}
	w.visit(t, nameOf(t.typ))
	return w.all
}

type warnings struct {
	all  []string
	seen map[*Type]bool
}

func (w *warnings) add(format string, args ...any) {
	w.all = append(w.all, fmt.Sprintf(format, args...))
}

func (w *warnings) visit(t *Type, path string) {
	if t == nil || w.seen[t] {
		return
	}
	w.seen[t] = true
	unless := ""
	if t.formats != nil {
		unless = " unless the type's own marshaler writes it"
	}
	for _, p := range t.jsonSkipped {
		w.add(`%s%s is tagged json:"-" and is not stored%s: add a cbor tag with a name to store it, or cbor:"-" if `+
			"that is intended", path, p.path, unless)
	}
	if t.custom || t.formats != nil {
		w.marshaler(t, path)
	}
	for _, h := range t.hidden {
		if t.formats == nil {
			w.add("a command that sets %s%s is refused, as %s", path, h.path, h.reason)
		}
	}
	if isMarshalerInterface(t.typ) {
		w.add("a command that sets %s is refused, as it is an interface: declare the concrete type", path)
	}
	if t.key != nil && t.key.contains(func(t *Type) bool { return t.kind == reflect.Pointer }) {
		w.add("a command that adds to %s is refused, as its key %s", path, pointerKey)
	}
	w.visit(t.key, path+"[key]")
	if t.kind == reflect.Pointer {
		w.visit(t.elem, path)
	} else {
		w.visit(t.elem, path+"[]")
	}
	for _, f := range t.fields {
		w.visit(f.typ, path+f.path)
	}
}

func (w *warnings) marshaler(t *Type, path string) {
	reads := has[cbor.Unmarshaler](t.typ) || has[encoding.BinaryUnmarshaler](t.typ)
	if (t.class == byCBORMethod || t.class == byBinaryMethod) && !reads {
		w.add("a command that stores %s may be refused, as %s has a marshaler but no unmarshaler: add one",
			path, t.typ)
	}
	if t.embeds == nil || !t.custom && len(t.hidden) == 0 {
		return
	}
	fields := slices.DeleteFunc(slices.Collect(t.typ.Fields()), func(f reflect.StructField) bool {
		return holdsNoData(f) || tagOf(f) == "-" || f.Anonymous && f.Type == t.embeds
	})
	if len(fields) > 0 {
		w.add("a command that sets %s.%s is refused if %s inherits the marshaler of the embedded %s: give the "+
			"embedded field a name", path, fields[0].Name, nameOf(t.typ), t.embeds)
	}
}

// Missing returns the name of a field that the struct t always writes, and whose encoded key has does not accept. It
// returns "" if there is none, or t is no plain struct.
func (t *Type) Missing(has func(key []byte) bool) string {
	if t = t.Struct(); t == nil || t.custom {
		return ""
	}
	for _, f := range t.fields {
		if !f.omitEmpty && !f.omitZero && !slices.ContainsFunc(t.pointers, f.within) && !has(f.key) {
			return f.name
		}
	}
	return ""
}

// Member returns the type of the struct field or map value under an encoded key, or of a list's elements, and whether
// it is a struct that exists even when the key is omitted. It returns nil if the type is not known, and accepts a nil
// receiver.
func (t *Type) Member(key []byte) (member *Type, permanent bool) {
	for t != nil && t.kind == reflect.Pointer {
		t = t.elem
	}
	if t == nil || t.toArray {
		return nil, false
	}
	if t.kind != reflect.Struct || key == nil {
		return t.elem, false
	}
	if at := t.find(key); at >= 0 {
		f := t.fields[at]
		return f.typ, f.typ.kind == reflect.Struct && !slices.ContainsFunc(t.pointers, f.within)
	}
	return nil, false
}
