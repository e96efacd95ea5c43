package evolve

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// MergeJSON keeps an unknown field at its place, so it cannot follow a struct that moves and changes. In JSON that
// looks like a removal and an unrelated write. So a change is refused if it leaves fewer structs of a type with unknown
// fields, and a new one of that type without any. The libraries of the other languages have the same rule.

// CheckKept returns an error, which names the field, if merged may have lost one of stored. t is the type of both,
// and known is as for UnknownField.
func CheckKept(t reflect.Type, stored, known, merged []byte) error {
	before, after := censusOf(t, stored), censusOf(t, merged)
	var lost []string
	for structType, was := range before { // unordered: the least name is reported
		is := after[structType]
		if is == nil || is.withUnknown >= was.withUnknown {
			continue
		}
		for text, n := range is.others { // unordered: any one will do
			if n > was.others[text] {
				lost = append(lost, was.field)
			}
		}
	}
	if lost == nil || UnknownField(t, stored, known) == "" {
		return nil
	}
	return fmt.Errorf("the change would lose the stored field %.60q, which this program does not know: %w",
		slices.Min(lost), ErrNewerState)
}

// UnknownField returns the name of a field that a stored value has and its type lacks, or "". known is how the program
// writes that value, which includes the fields that a MarshalJSON method computes.
func UnknownField(t reflect.Type, stored, known []byte) string {
	unknown, _ := CompareFields(t, stored)
	computed, _ := CompareFields(t, known)
	if i := slices.IndexFunc(unknown, func(name string) bool { return !slices.Contains(computed, name) }); i >= 0 {
		return unknown[i]
	}
	return ""
}

// census describes the structs in a value, by type.
type census map[reflect.Type]*structCount

type structCount struct {
	withUnknown int
	field       string         // one of their unknown fields
	others      map[string]int // by their text
}

func censusOf(t reflect.Type, text []byte) census {
	c := census{}
	c.add(t, text)
	return c
}

func (c census) add(t reflect.Type, text json.RawMessage) {
	if implements[json.Unmarshaler](t) {
		return
	}
	var members jsonObject
	switch t.Kind() {
	case reflect.Pointer:
		c.add(t.Elem(), text)
	case reflect.Slice, reflect.Array:
		var elements []json.RawMessage
		_ = json.Unmarshal(text, &elements) // bytes are a string, and have none
		for _, element := range elements {
			c.add(t.Elem(), element)
		}
	case reflect.Map, reflect.Struct:
		_ = json.Unmarshal(text, &members) // likewise a struct with a text form
	}
	unknown := ""
	for _, key := range slices.Sorted(maps.Keys(members)) {
		if member, _, _ := jsonMember(t, key); member != nil {
			c.add(member, members[key])
		} else {
			unknown = key
		}
	}
	if t.Kind() != reflect.Struct || members == nil {
		return
	}
	if c[t] == nil {
		c[t] = &structCount{others: map[string]int{}}
	}
	if unknown != "" {
		c[t].withUnknown, c[t].field = c[t].withUnknown+1, unknown
		return
	}
	sorted, _ := json.Marshal(members) // it was decoded from JSON
	c[t].others[string(sorted)]++
}
