package codec

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// layout says which fields of a struct are encoded, and under which keys. It follows the library, and so
// encoding/json: the fields of embedded structs are promoted, and of several fields with one name the least nested
// wins, then the only tagged one, and otherwise none.
type layout struct {
	fields      []*field // in the order in which they are written
	hidden      []hiddenField
	jsonSkipped []place // tagged json:"-"
	pointers    []place // embedded pointers whose fields are promoted
	toArray     bool
	// unexportedPointer: an embedded pointer is unexported, so the library cannot allocate it.
	unexportedPointer bool
	invalid           string // what is wrong with the tags
}

// place locates a field, possibly of an embedded struct.
type place struct {
	index []int
	path  string // as in Go, with a leading dot
}

type field struct {
	place
	typ                 *Type
	name                string
	key                 []byte // the encoded name
	direct              bool   // exported, and not promoted
	tagged, keyAsInt    bool
	omitEmpty, omitZero bool
	quick               reflect.Kind // the kind, if quickField may write it
	offset              uintptr
}

// hiddenField is a field that is not encoded although no tag says so. It must be zero.
type hiddenField struct {
	place
	reason string
	from   Mode // the most lenient mode that refuses it
}

// in returns the field, or an invalid value if an embedded pointer on the way is nil.
func (p *place) in(v reflect.Value) reflect.Value {
	for _, i := range p.index {
		if v.Kind() == reflect.Pointer {
			if v.IsNil() {
				return reflect.Value{}
			}
			v = v.Elem()
		}
		v = fieldOf(v, i)
	}
	return v
}

// isSet reports whether the field holds data.
func (p *place) isSet(v reflect.Value) bool {
	v = p.in(v)
	return v.IsValid() && !isZero(v)
}

func (p *place) within(outer place) bool {
	return len(p.index) > len(outer.index) && slices.Equal(p.index[:len(outer.index)], outer.index)
}

func tagOf(f reflect.StructField) string { return cmp.Or(f.Tag.Get("cbor"), f.Tag.Get("json")) }

// holdsNoData reports whether a field is excluded on purpose, is padding, or is a lock.
func holdsNoData(f reflect.StructField) bool {
	t := indirect(f.Type)
	return f.Tag.Get("cbor") == "-" || f.Name == "_" || t.PkgPath() == "sync" && t.Name() != "Map"
}

type embedded struct {
	place
	typ reflect.Type
}

func layoutOf(t reflect.Type) (l layout) {
	if f, ok := t.FieldByName("_"); ok {
		options := strings.Split(f.Tag.Get("cbor"), ",")[1:]
		l.toArray = slices.Contains(options, "toarray")
		if slices.Contains(options, "toindefarray") {
			l.invalid = "has the option toindefarray, which is not supported: use toarray"
		}
	}
	visited := map[reflect.Type]bool{}
	for level := []embedded{{typ: t}}; len(level) > 0; {
		var next []embedded
		for _, e := range level {
			twice := slices.ContainsFunc(level, func(o embedded) bool { return o.typ == e.typ && o.path != e.path })
			if twice || visited[e.typ] {
				l.hide(e.place, Transient, "its type is embedded more than once: give the field a name")
				continue
			}
			visited[e.typ] = true
			next = append(next, l.add(e)...)
		}
		level = next
	}
	l.resolveNames()
	slices.SortFunc(l.fields, func(a, b *field) int {
		if l.toArray {
			return slices.Compare(a.index, b.index)
		}
		return bytes.Compare(a.key, b.key)
	})
	return l
}

func (l *layout) hide(p place, from Mode, reason string) {
	l.hidden = append(l.hidden, hiddenField{p, reason, from})
}

// add adds the fields that a struct declares, and returns the structs that it embeds.
func (l *layout) add(s embedded) (next []embedded) {
	unexportedFrom := Transient // a struct without exported fields would arrive as zero
	for f := range s.typ.Fields() {
		if f.IsExported() || f.Anonymous && indirect(f.Type).Kind() == reflect.Struct {
			unexportedFrom = Reply
		}
	}
	for f := range s.typ.Fields() {
		p := place{slices.Concat(s.index, f.Index), s.path + "." + f.Name}
		embeds := f.Anonymous && indirect(f.Type).Kind() == reflect.Struct
		tag := tagOf(f)
		options := strings.Split(tag, ",")
		switch {
		case tag == "-":
			if !holdsNoData(f) {
				l.jsonSkipped = append(l.jsonSkipped, p)
			}
			continue
		case f.IsExported() || embeds:
		case holdsNoData(f) || s.typ.PkgPath() == "sync" && s.typ.Name() != "Map":
			continue
		case s.path != "" && (classOf(s.typ) != byKind || formatsOf(s.typ) != nil):
			l.hide(p, unexportedFrom, fmt.Sprintf("%s is embedded: give that field a name", s.typ))
			continue
		default:
			l.hide(p, unexportedFrom, fmt.Sprintf(`it is not exported: export it, tag it cbor:"-", or give %s the `+
				"methods MarshalText and UnmarshalText", nameOf(s.typ)))
			continue
		}
		pointer := f.Type.Kind() == reflect.Pointer
		l.unexportedPointer = l.unexportedPointer || pointer && !f.IsExported()
		if embeds && options[0] == "" {
			if next = append(next, embedded{p, indirect(f.Type)}); pointer && !holdsNoData(f) {
				l.pointers = append(l.pointers, p)
			}
			continue
		}
		l.addField(&field{
			place: p, name: cmp.Or(options[0], f.Name), tagged: tag != "",
			direct:    f.IsExported() && len(p.index) == 1,
			keyAsInt:  slices.Contains(options[1:], "keyasint"),
			omitEmpty: slices.Contains(options[1:], "omitempty"),
			omitZero:  slices.Contains(options[1:], "omitzero"),
		})
	}
	return next
}

func (l *layout) addField(f *field) {
	f.key = appendString(nil, MajorText, f.name)
	if f.keyAsInt {
		n, err := strconv.Atoi(f.name)
		if err != nil {
			l.invalid = fmt.Sprintf("has the option keyasint on %q, which is not a number: correct the tag", f.name)
		}
		f.key = AppendInt(nil, int64(n))
	}
	l.fields = append(l.fields, f)
}

// resolveNames hides the fields that lose against another one with the same key.
func (l *layout) resolveNames() {
	all := l.fields
	l.fields = nil
	for _, f := range all {
		rival := slices.IndexFunc(all, func(o *field) bool {
			wins := len(f.index) < len(o.index) || len(f.index) == len(o.index) && f.tagged && !o.tagged
			return o != f && bytes.Equal(o.key, f.key) && !wins
		})
		if rival < 0 {
			l.fields = append(l.fields, f)
			continue
		}
		l.hide(f.place, Transient, fmt.Sprintf("%s also has the name %q: give one of them another name or tag",
			all[rival].path[1:], f.name))
	}
}
