package evolve

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/encoding/codec"
)

// ReadsAs reports whether this program reads text as the value of a type that it writes as want.
func ReadsAs(t reflect.Type, text, want []byte) bool {
	s := reflect.New(t).Interface()
	if json.Unmarshal(text, s) != nil {
		return false
	}
	got, err := codec.JSON(nil, s)
	return err == nil && bytes.Equal(got, want)
}

// MergeJSON returns now with the fields that stored has and known lacks, so that a rollback does not erase what a
// newer release has added. An element of a list keeps them if it is unchanged, or changed in place.
// They are values of type t, which is nil if unknown.
func MergeJSON(t reflect.Type, stored, known, now json.RawMessage) json.RawMessage {
	if bytes.Equal(known, now) && !LacksJSON(stored, known) {
		return stored
	}
	var merged any = now
	if objects, ok := decodeThree[jsonObject](stored, known, now); ok && objects[2] != nil {
		merged = mergeJSONObjects(t, objects[0], objects[1], objects[2])
	} else if lists, ok := decodeThree[[]json.RawMessage](stored, known, now); ok && len(lists[0]) == len(lists[1]) {
		element, _, _ := jsonMember(t, "")
		merged = mergeJSONLists(element, lists[0], lists[1], lists[2])
	}
	b, _ := codec.JSON(nil, &merged) // the caller verifies the result
	return b
}

// LacksJSON reports whether known has a member of an object, at any depth, that stored lacks.
func LacksJSON(stored, known json.RawMessage) bool {
	if bytes.Equal(stored, known) {
		return false
	}
	var s, k any
	// The texts are valid. A number that exceeds a float64 is an error, but the rest is still decoded.
	_, _ = json.Unmarshal(stored, &s), json.Unmarshal(known, &k)
	return lacks(s, k)
}

func lacks(stored, known any) bool {
	switch known := known.(type) {
	case map[string]any:
		members, _ := stored.(map[string]any)
		for key, value := range known { // unordered: any one will do
			if member, there := members[key]; !there || lacks(member, value) {
				return true
			}
		}
	case []any:
		elements, _ := stored.([]any)
		return len(elements) == len(known) &&
			!slices.EqualFunc(elements, known, func(s, k any) bool { return !lacks(s, k) })
	}
	return false
}

type jsonObject = map[string]json.RawMessage

func mergeJSONObjects(t reflect.Type, stored, known, now jsonObject) jsonObject {
	merged := maps.Clone(now)
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		member, name, permanent := jsonMember(t, key)
		switch before, after := known[name], now[name]; {
		case before == nil && after == nil:
			merged[key] = stored[key]
		case name != key && stored[name] != nil: // a second spelling of a field
		case before != nil && after != nil:
			merged[name] = MergeJSON(member, stored[key], before, after)
		case permanent: // omitzero has left it out on one side
			if rest := MergeJSON(member, stored[key], orEmpty(before), orEmpty(after)); string(rest) != "{}" {
				merged[name] = rest
			}
		}
	}
	return merged
}

func orEmpty(object json.RawMessage) json.RawMessage {
	if object == nil {
		return json.RawMessage("{}")
	}
	return object
}

// jsonMember returns the type of a list's elements, or of what encoding/json decodes a key into, and the name under
// which it writes that. A permanent member is a struct that exists even when its key is omitted.
func jsonMember(t reflect.Type, key string) (member reflect.Type, name string, permanent bool) {
	if t == nil {
		return nil, key, false
	}
	switch t.Kind() {
	case reflect.Pointer:
		return jsonMember(t.Elem(), key)
	case reflect.Slice, reflect.Array, reflect.Map:
		return t.Elem(), key, false
	case reflect.Struct:
		return jsonField(t, key)
	}
	return nil, key, false
}

// jsonField is jsonMember for a struct. Like encoding/json, it falls back to ignoring case.
func jsonField(t reflect.Type, key string) (member reflect.Type, name string, permanent bool) {
	name = key
	zero := reflect.Zero(t)
	for _, f := range reflect.VisibleFields(t) {
		tagged, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || f.Tag.Get("json") == "-" || f.Anonymous && tagged == "" {
			continue
		}
		if own := cmp.Or(tagged, f.Name); own == key || member == nil && strings.EqualFold(own, key) {
			_, behindPointer := zero.FieldByIndexErr(f.Index)
			member, name = f.Type, own
			permanent = f.Type.Kind() == reflect.Struct && behindPointer == nil &&
				!implements[json.Marshaler](f.Type) && !marshalsText(f.Type)
		}
	}
	return member, name, permanent
}

func mergeJSONLists(t reflect.Type, stored, known, now []json.RawMessage) []json.RawMessage {
	unmatched := map[string][]int{}
	for i, element := range known {
		unmatched[string(element)] = append(unmatched[string(element)], i)
	}
	merged, changed := slices.Clone(now), []int{}
	for i, element := range now {
		if at := unmatched[string(element)]; len(at) > 0 {
			merged[i], unmatched[string(element)] = MergeJSON(t, stored[at[0]], element, element), at[1:]
		} else {
			changed = append(changed, i)
		}
	}
	for _, i := range changed {
		if len(now) == len(known) && slices.Contains(unmatched[string(known[i])], i) {
			merged[i] = MergeJSON(t, stored[i], known[i], now[i])
		}
	}
	return merged
}

func decodeThree[T any](a, b, c []byte) (v [3]T, ok bool) {
	ok = json.Unmarshal(a, &v[0]) == nil && json.Unmarshal(b, &v[1]) == nil && json.Unmarshal(c, &v[2]) == nil
	return v, ok
}

// CheckJSON returns an error, which names the field, if JSON cannot hold some version of the state.
func (c *Chain) CheckJSON() error {
	types := []reflect.Type{c.Type}
	for _, version := range slices.Sorted(maps.Keys(c.Upgrades)) {
		types = append(types, c.Upgrades[version].From)
	}
	for _, t := range types {
		if problem := JSONProblem(t, t.String(), map[reflect.Type]bool{}); problem != "" {
			return fmt.Errorf("JSON cannot hold its state: %s", problem)
		}
	}
	return nil
}

// JSONProblem returns why JSON cannot hold a type, or "". path names the type, and seen ends recursion.
func JSONProblem(t reflect.Type, path string, seen map[reflect.Type]bool) string {
	if seen[t] || marshalsText(t) || implements[json.Marshaler](t) && implements[json.Unmarshaler](t) {
		return ""
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface:
		return path + " is an interface, whose type would be lost: use a concrete type or json.RawMessage"
	case reflect.Complex64, reflect.Complex128, reflect.Chan, reflect.Func, reflect.UnsafePointer:
		return fmt.Sprintf("%s is a %s: use another type", path, t)
	case reflect.Pointer:
		if t.Elem().Kind() == reflect.Pointer {
			return path + " is a pointer to a pointer, and there is only one null: use a single pointer"
		}
		return JSONProblem(t.Elem(), path, seen)
	case reflect.Slice, reflect.Array:
		return JSONProblem(t.Elem(), path+"[]", seen)
	case reflect.Map:
		key := reflect.Zero(t.Key())
		if key.Kind() != reflect.String && !key.CanInt() && !key.CanUint() && !marshalsText(t.Key()) {
			return fmt.Sprintf("%s has keys of type %s: use strings, integers or a type with MarshalText and "+
				"UnmarshalText", path, t.Key())
		}
		return JSONProblem(t.Elem(), path+"[]", seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if problem := jsonFieldProblem(f, path+"."+f.Name, seen); problem != "" {
				return problem
			}
		}
	}
	return ""
}

func jsonFieldProblem(f reflect.StructField, path string, seen map[reflect.Type]bool) string {
	skipped, cborTag := f.Tag.Get("json") == "-", f.Tag.Get("cbor")
	switch {
	case skipped && cborTag != "" && cborTag != "-":
		return path + ` is stored, but tagged json:"-": give it a JSON name`
	case skipped, f.Name == "_", f.Type.PkgPath() == "sync" && f.Type.Name() != "Map":
		return ""
	case f.IsExported(), f.Anonymous && f.Type.Kind() == reflect.Struct:
		return JSONProblem(f.Type, path, seen)
	case cborTag == "-":
		return ""
	}
	return path + ` is not exported: export it, or tag it json:"-" if it may be lost`
}

func marshalsText(t reflect.Type) bool {
	return implements[encoding.TextMarshaler](t) && implements[encoding.TextUnmarshaler](t)
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}
