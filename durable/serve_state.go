package durable

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/service/contract"
)

// This file converts the state of a served kind to JSON and back.

// load decodes the state of a request, and upgrades an older one.
func (b *servedBatch) load(e *contract.Entity) (err error) {
	b.state, b.known, b.stored = b.kind.newState(), b.empty, e.State
	switch version := b.kind.states.version; {
	case e.State == nil:
		return nil
	case e.Version > version || e.Version < 1:
		return fmt.Errorf("it has version %d, and this program knows versions 1 to %d", e.Version, version)
	case e.Version < version:
		err = b.upgrade(e)
	default:
		err = json.Unmarshal(e.State, b.state)
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text may quote a value of the state
		return fmt.Errorf("the field %q is no %s: if the type has changed, raise Options.Version and add durable.From",
			mismatch.Field, mismatch.Type)
	} else if err != nil {
		return err
	}
	b.known, err = checkedJSON(b.state)
	if err != nil {
		return err
	}
	if e.Version == b.kind.states.version && !bytes.Equal(b.known, e.State) {
		strict := json.NewDecoder(bytes.NewReader(e.State))
		strict.DisallowUnknownFields()
		b.unknown = strict.Decode(b.kind.newState()) != nil
	}
	return nil
}

// upgrade passes an older state through the kind's From functions, which take and give CBOR.
func (b *servedBatch) upgrade(e *contract.Entity) error {
	from := b.kind.states.older[e.Version].from
	old := reflect.New(from).Interface()
	if err := json.Unmarshal(e.State, old); err != nil {
		return err
	}
	encoded, err := codec.Of(from).Encode(nil, old, codec.Stored)
	if err == nil {
		encoded, err = b.kind.states.present(e.Version, encoded)
	}
	if err == nil {
		b.state, _, err = readAs(b.kind.states.is, encoded)
	}
	return err
}

// record takes note of the state after a turn.
func (b *servedBatch) record(w *work) error {
	now, err := verifiedJSON(b.state)
	if err != nil {
		return fmt.Errorf("the state cannot be kept: %w", err)
	}
	outdated := !b.changed && b.context.entity.Version != b.kind.states.version // entries need a present state
	if bytes.Equal(now, b.known) && (!outdated || b.view.Pending() == 0) {
		return nil
	}
	all := now
	if b.unknown {
		all = mergeJSON(b.kind.states.is, b.stored, b.known, now)
		if !readsAs(b.kind.states.is, all, now) {
			return errUnknownFields("the state")
		}
	}
	if most := max(contract.MaxState, len(b.stored), len(b.known)); len(all) > most { // it may always shrink
		return refuseLargeState(w, len(all), most)
	}
	b.known, b.stored, b.changed = now, all, true
	return nil
}

func checkedJSON(v any) ([]byte, error) {
	b, err := codec.JSON(nil, v)
	if err == nil {
		err = codec.CheckJSON(v, b)
	}
	return b, textOnly(err)
}

// verifiedJSON is checkedJSON for a value that a handler has made, which must read back equal.
func verifiedJSON(v any) ([]byte, error) {
	b, err := checkedJSON(v)
	if err == nil {
		err = textOnly(codec.VerifyJSON(v, b))
	}
	return b, err
}

// readsAs reports whether this program reads text as the value of a type that it writes as want.
func readsAs(t reflect.Type, text, want []byte) bool {
	s := reflect.New(t).Interface()
	if json.Unmarshal(text, s) != nil {
		return false
	}
	got, err := codec.JSON(nil, s)
	return err == nil && bytes.Equal(got, want)
}

// mergeJSON returns now with the fields that stored has and known lacks, so that a rollback does not erase what a
// newer release has added. An element of a list keeps them if it is unchanged, or changed in place.
// They are values of type t, which is nil if unknown.
func mergeJSON(t reflect.Type, stored, known, now json.RawMessage) json.RawMessage {
	if bytes.Equal(known, now) {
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
			merged[name] = mergeJSON(member, stored[key], before, after)
		case permanent: // omitzero has left it out on one side
			if rest := mergeJSON(member, stored[key], orEmpty(before), orEmpty(after)); string(rest) != "{}" {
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
			merged[i], unmatched[string(element)] = stored[at[0]], at[1:]
		} else {
			changed = append(changed, i)
		}
	}
	for _, i := range changed {
		if len(now) == len(known) && slices.Contains(unmatched[string(known[i])], i) {
			merged[i] = mergeJSON(t, stored[i], known[i], now[i])
		}
	}
	return merged
}

func decodeThree[T any](a, b, c []byte) (v [3]T, ok bool) {
	ok = json.Unmarshal(a, &v[0]) == nil && json.Unmarshal(b, &v[1]) == nil && json.Unmarshal(c, &v[2]) == nil
	return v, ok
}

// fitsJSON returns an error, which names the field, if JSON cannot hold some version of the state.
func (c *chain) fitsJSON() error {
	types := []reflect.Type{c.is}
	for _, version := range slices.Sorted(maps.Keys(c.older)) {
		types = append(types, c.older[version].from)
	}
	for _, t := range types {
		if problem := jsonProblem(t, t.String(), map[reflect.Type]bool{}); problem != "" {
			return fmt.Errorf("JSON cannot hold its state: %s", problem)
		}
	}
	return nil
}

func jsonProblem(t reflect.Type, path string, seen map[reflect.Type]bool) string {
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
		return jsonProblem(t.Elem(), path, seen)
	case reflect.Slice, reflect.Array:
		return jsonProblem(t.Elem(), path+"[]", seen)
	case reflect.Map:
		key := reflect.Zero(t.Key())
		if key.Kind() != reflect.String && !key.CanInt() && !key.CanUint() && !marshalsText(t.Key()) {
			return fmt.Sprintf("%s has keys of type %s: use strings, integers or a type with MarshalText and "+
				"UnmarshalText", path, t.Key())
		}
		return jsonProblem(t.Elem(), path+"[]", seen)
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
		return jsonProblem(f.Type, path, seen)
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
