package evolve

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// CompareFields returns the sorted names of the fields, at any depth, that only a JSON value has, and of those that
// only its type has. Neither list is nil.
func CompareFields(t reflect.Type, text []byte) (unknown, missing []string) {
	var value any
	_ = json.Unmarshal(text, &value) // see LacksJSON
	d := fieldDiff{map[string]bool{}, map[string]bool{}}
	d.compare(t, value)
	return append([]string{}, slices.Sorted(maps.Keys(d.unknown))...),
		append([]string{}, slices.Sorted(maps.Keys(d.missing))...)
}

type fieldDiff struct{ unknown, missing map[string]bool }

func (d fieldDiff) compare(t reflect.Type, value any) {
	if implements[json.Unmarshaler](t) {
		return
	}
	members, isObject := value.(map[string]any)
	switch t.Kind() {
	case reflect.Pointer:
		d.compare(t.Elem(), value)
	case reflect.Slice, reflect.Array:
		elements, _ := value.([]any)
		for _, element := range elements {
			d.compare(t.Elem(), element)
		}
	case reflect.Map:
		for _, member := range members { // unordered: the names are sorted later
			d.compare(t.Elem(), member)
		}
	case reflect.Struct:
		if isObject {
			d.compareStruct(t, members)
		}
	}
}

func (d fieldDiff) compareStruct(t reflect.Type, members map[string]any) {
	found := map[string]bool{}
	for key, value := range members { // unordered: the names are sorted later
		member, name, _ := jsonField(t, key)
		if member == nil {
			d.unknown[key] = true
			continue
		}
		found[name] = true
		d.compare(member, value)
	}
	for _, f := range reflect.VisibleFields(t) {
		tagged, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		name := cmp.Or(tagged, f.Name)
		if member, _, _ := jsonField(t, name); member != nil && !found[name] {
			d.missing[name] = true
		}
	}
}
