package sharding

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// A message travels as names and values, without the name of its Go type. So releases of a program can add fields, and
// another program can write the type anew. But then a message for another kind would decode too: all of its fields are
// unknown, and the entity would get an empty message. Whoever reads what was sent therefore asks whether its type
// knows anything of it. A field that has the entity's id does not count, since messages of all kinds have one. The
// first other field that is known answers that, so most messages are looked at no further.

// decodeSent reads what was sent to the entity with an id, or what an entity has answered, which has no id here. A
// codec of the program's own judges for itself.
func decodeSent[T any](c Codec[T], b []byte, id string) (T, error) {
	own, ours := c.(ofShape[T])
	if !ours {
		return c.Decode(b)
	}
	var v T
	if own.flat != nil && own.flat.decode(b, unsafe.Pointer(&v)) {
		return v, nil
	}
	other, err := own.decodeByReflection(b)
	if err == nil {
		err = own.misfit(b, id)
	}
	return other, err
}

// isNone says that a null was sent where the type has no value for it. It would decode as an empty message.
func isNone[T any](c Codec[T], b []byte) bool {
	own, ours := c.(ofShape[T])
	if !ours || len(b) != 1 || b[0] != codec.Null {
		return false
	}
	switch t := reflect.TypeFor[T](); t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		return false
	case reflect.Struct:
		return len(own.fields) > 0
	default:
		return !readsItself(t)
	}
}

// misfit says that the type knows nothing of a value that decodes, though it has fields to fill. What is no map is for
// the library to judge, as is all that Drover does not write.
func (s *shape) misfit(b []byte, id string) error {
	if len(s.fields) == 0 {
		return nil
	}
	major, n, b, ok := codec.ReadHead(b)
	if !ok || major != codec.MajorMap {
		return nil
	}
	known := 0
	var unknown []string
	for range n {
		var key []byte
		if key, b, ok = cutItem(b); !ok {
			return nil
		}
		if name := nameIn(key); !s.knows(name) {
			unknown = append(unknown, string(name))
		} else if known++; id == "" || !beginsWithText(b, id) {
			return nil
		}
		if _, b, ok = cutItem(b); !ok {
			return nil
		}
	}
	if len(unknown) == 0 || known == len(s.fields) {
		return nil
	}
	slices.Sort(unknown)
	if len(unknown) > mostNamed {
		unknown = append(unknown[:mostNamed], "…")
	}
	return &MisfitError{text: "it is of another type: no field is named " + strings.Join(unknown, ", ")}
}

// mostNamed bounds the fields that an error names.
const mostNamed = 5

// knows finds a field as the library does, whatever the case of the letters.
func (s *shape) knows(name []byte) bool {
	return slices.ContainsFunc(s.fields, func(f string) bool { return f == string(name) }) ||
		slices.ContainsFunc(s.fields, func(f string) bool { return strings.EqualFold(f, string(name)) })
}

// fieldsOf gives the names under which the fields of a struct travel; none for any other type. within are the structs
// that embed it: a type may embed itself by a pointer.
func fieldsOf(t reflect.Type, within ...reflect.Type) (names []string) {
	t = indirect(t)
	if t.Kind() != reflect.Struct || readsItself(t) || slices.Contains(within, t) {
		return nil
	}
	within = append(within, t)
	for i := range t.NumField() {
		f := t.Field(i)
		tag := cmp.Or(f.Tag.Get("cbor"), f.Tag.Get("json"))
		name, _, _ := strings.Cut(tag, ",")
		embeds := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct
		switch {
		case tag == "-" || !f.IsExported() && !embeds:
		case embeds && name == "":
			names = append(names, fieldsOf(f.Type, within...)...)
		default:
			names = append(names, cmp.Or(name, f.Name))
		}
	}
	return names
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// nameIn gives the name that a key stands for: a text, or a number as it is written in a tag.
func nameIn(key []byte) []byte {
	switch major, n, text, _ := codec.ReadHead(key); major {
	case codec.MajorUint:
		return strconv.AppendUint(nil, n, 10)
	case codec.MajorNegative:
		return strconv.AppendInt(nil, ^int64(n), 10)
	case codec.MajorText:
		return text
	}
	return nil
}

// beginsWithText says whether the first item is this text.
func beginsWithText(b []byte, s string) bool {
	if len(b) == 0 {
		return false
	}
	major, n, rest, ok := codec.ReadHead(b)
	return ok && major == codec.MajorText && n == uint64(len(s)) && string(rest[:min(len(s), len(rest))]) == s
}

// cutItem cuts the first item off what the library has decoded. One of unknown length is not cut: Drover writes none.
func cutItem(b []byte) (item, rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, nil, false
	}
	major, n, rest, ok := codec.ReadHead(b)
	inside := uint64(0) // items within it
	switch major {
	case codec.MajorBytes, codec.MajorText:
		if ok = ok && n <= uint64(len(rest)); ok {
			rest = rest[n:]
		}
	case codec.MajorList:
		inside = n
	case codec.MajorMap:
		inside = 2 * n
	case codec.MajorTag:
		inside = 1
	}
	for ; ok && inside > 0; inside-- {
		_, rest, ok = cutItem(rest)
	}
	if !ok {
		return nil, nil, false
	}
	return b[:len(b)-len(rest)], rest, true
}
