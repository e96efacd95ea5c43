package evolve

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/encoding/codec"
)

// A newer program may have written a state with fields that this one does not know: nodes are upgraded one after the
// other, and an upgrade may be taken back. This program keeps them. It has three forms of the state to do that:
//
//	was    as the other program has written it
//	known  what this program writes for the same state
//	now    what this program writes after a command
//
// What was has and known lacks is unknown, and goes into now at the same place. A place is the name of a field, or a
// key of a map. An element of a list has none, since elements move: a change that could part an element from its
// unknown fields is refused. So is a change that moves a value with unknown fields to another place (mayHaveMoved).

// Read decodes a stored value. whole reports whether this program knows every field.
func Read[T any](b []byte) (v T, whole bool, err error) {
	pointer, whole, err := ReadAs(reflect.TypeFor[T](), b)
	return *pointer.(*T), whole, err
}

// ReadAs is Read for a value of type t. It returns a pointer to the value, even with an error.
func ReadAs(t reflect.Type, b []byte) (pointer any, whole bool, err error) {
	c, pointer := codec.Of(t), reflect.New(t).Interface()
	err = c.DecodeKnown(b, pointer)
	if err == nil {
		return pointer, true, nil
	}
	if _, unknown := errors.AsType[*cbor.UnknownFieldError](err); !unknown {
		return pointer, false, err
	}
	pointer = reflect.New(t).Interface() // the first attempt has left something in it
	return pointer, false, c.Decode(b, pointer, codec.Stored)
}

// Merge returns the encoded state now with the unknown fields of the stored one, or an error if they could be lost.
// strict enables all rules of mayHaveMoved. Matching bytes cannot tell a field from a map key whose encoding has
// changed, so Merge verifies that this program reads the result as now.
func Merge(t reflect.Type, stored Image, now []byte, strict bool) ([]byte, error) {
	if bytes.Equal(stored.Stored, stored.Known) {
		return now, nil
	}
	if mayHaveMoved(codec.Of(t), stored, now, strict) {
		return nil, UnknownFieldsError("a value that the command may have moved")
	}
	all, err := mergeValue(codec.Of(t), "state", stored.Stored, stored.Known, now)
	if err != nil || bytes.Equal(all, now) {
		return all, err
	}
	if s, _, err := ReadAs(t, all); err == nil {
		if again, err := wire.EncodeValue(s, codec.Unchecked); err == nil && sameState(t, again, now) {
			return all, nil
		}
	}
	return nil, UnknownFieldsError("state")
}

// sameState reports whether now is, or reads back as, the encoded state. A marshaler may normalize what it reads.
func sameState(t reflect.Type, encoded, now []byte) bool {
	if bytes.Equal(encoded, now) {
		return true
	}
	s, _, err := ReadAs(t, now)
	if err == nil {
		now, err = wire.EncodeValue(s, codec.Unchecked)
	}
	return err == nil && bytes.Equal(encoded, now)
}

// ErrNewerState is wrapped by the errors of changes that would lose what a newer program has stored.
var ErrNewerState = errors.New("run the newer program; or, if nobody needs the fields, raise Options.Version")

// UnknownFieldsError returns the error for a change that would lose unknown fields at a place.
func UnknownFieldsError(where string) error {
	return fmt.Errorf("%s has fields that this program does not know, and would lose them by this change: %w", where,
		ErrNewerState)
}

// mergeValue returns now with the unknown fields of was. where names the place, for an error.
func mergeValue(t *codec.Type, where string, was, known, now []byte) ([]byte, error) {
	switch {
	case bytes.Equal(was, known):
		return now, nil
	case bytes.Equal(known, now) && !lacksField(t, was, known):
		return was, nil
	}
	w, k, n := parse(was), parse(known), parse(now)
	switch [3]byte{w.major, k.major, n.major} {
	case [3]byte{codec.MajorMap, codec.MajorMap, codec.MajorMap}:
		return mergeMap(t, where, w, k, n)
	case [3]byte{codec.MajorList, codec.MajorList, codec.MajorList}:
		return mergeList(where, w, k, n)
	case [3]byte{codec.MajorMap, codec.MajorMap, opaque}:
		if now[0] != codec.Null { // the value is now written by its marshaler
			return nil, UnknownFieldsError(where)
		}
	}
	return now, nil
}

// lacksField reports whether known has a field of a struct, or of the structs in that, which was lacks.
func lacksField(t *codec.Type, was, known []byte) bool {
	if t.Struct() == nil || bytes.Equal(was, known) {
		return false
	}
	w, k := parse(was), parse(known)
	return w.major == codec.MajorMap && k.major == codec.MajorMap && slices.ContainsFunc(k.parts, func(p part) bool {
		member, _ := t.Member(p.key)
		stored, there := w.find(p.key)
		return !there || lacksField(member, stored, p.value)
	})
}

var emptyMap = []byte{codec.MajorMap}

func mergeMap(t *codec.Type, where string, was, known, now value) ([]byte, error) {
	// omitempty and omitzero leave out a struct whose known fields are empty. It may still have unknown ones.
	for _, p := range known.parts {
		if _, permanent := t.Member(p.key); permanent && now.byKey[string(p.key)] == nil {
			now.parts = append(now.parts, part{key: p.key})
		}
	}
	for i, p := range now.parts {
		member, permanent := t.Member(p.key)
		k, there := known.byKey[string(p.key)]
		if !there && !permanent {
			continue
		}
		if w, there := was.find(p.key); there {
			merged, err := mergeValue(member, where+"."+nameIn(p.key), w, orEmptyMap(k), orEmptyMap(p.value))
			if err != nil {
				return nil, err
			}
			if p.value != nil || !bytes.Equal(merged, emptyMap) {
				now.parts[i].value = merged
			}
		}
	}
	now.parts = slices.DeleteFunc(now.parts, func(p part) bool { return p.value == nil })
	for _, p := range was.parts {
		if _, there := known.find(p.key); there {
			continue
		}
		if p.key[0]&wire.MajorMask == codec.MajorMap { // the key has unknown fields, so it reads as another key
			return nil, UnknownFieldsError("a key of " + where)
		}
		if _, there := now.find(p.key); !there { // an empty field may have been left out of known
			now.parts = append(now.parts, p)
		}
	}
	slices.SortFunc(now.parts, func(a, b part) int { return bytes.Compare(a.key, b.key) })
	return now.encode(), nil
}

func orEmptyMap(b []byte) []byte {
	if b == nil {
		return emptyMap
	}
	return b
}

func mergeList(where string, was, known, now value) ([]byte, error) {
	if len(now.parts) == 0 {
		return now.encode(), nil
	}
	for i, w := range was.parts {
		var k []byte
		if i < len(known.parts) { // an array may have become shorter
			k = known.parts[i].value
		}
		switch {
		case bytes.Equal(w.value, k): // it has no unknown field
		case len(now.parts) >= len(was.parts) && bytes.Equal(k, now.parts[i].value):
			now.parts[i] = w
		default:
			return nil, fmt.Errorf("elements of the list %s have fields that this program does not know, and would "+
				"lose by this change: %w", where, ErrNewerState)
		}
	}
	return now.encode(), nil
}

// value is a CBOR value, taken apart if it is a list or a map.
type value struct {
	major byte
	parts []part
	byKey map[string][]byte // of a map: values by key
}

type part struct{ key, value []byte } // an element of a list has no key

const (
	opaque = 255 // no major type: a value that is kept or replaced as a whole

	indefiniteLength = 31 // in the place of a length
)

// parse splits a list or a map into its members. One of indefinite length, which only a marshaler writes, is opaque.
func parse(b []byte) value {
	if len(b) == 0 {
		return value{major: opaque}
	}
	v := value{major: b[0] & wire.MajorMask}
	if v.major != codec.MajorList && v.major != codec.MajorMap || b[0]&31 == indefiniteLength {
		return value{major: opaque}
	}
	var n uint64
	switch info := b[0] & 31; info {
	case 24, 25, 26, 27:
		size := 1 << (info - 24)
		n = binary.BigEndian.Uint64(append(make([]byte, 8-size, 8), b[1:1+size]...))
		b = b[1+size:]
	default:
		n, b = uint64(info), b[1:]
	}
	next := func() (item cbor.RawMessage) {
		rest, err := codec.Unbounded.UnmarshalFirst(b, &item)
		if err != nil {
			panic("durable: " + err.Error()) // it was decoded before
		}
		b = rest
		return item
	}
	if v.major == codec.MajorMap {
		v.byKey = make(map[string][]byte, n)
	}
	for range n {
		var p part
		if v.major == codec.MajorMap {
			p.key = next()
		}
		p.value = next()
		v.parts = append(v.parts, p)
		if v.byKey != nil {
			v.byKey[string(p.key)] = p.value
		}
	}
	return v
}

// find returns the value under a key of a map. Like the decoder, it falls back to ignoring case.
func (v value) find(key []byte) (found []byte, there bool) {
	found, there = v.byKey[string(key)]
	if there || key[0]&wire.MajorMask != codec.MajorText {
		return found, there
	}
	for _, p := range v.parts {
		if len(p.key) == len(key) && bytes.EqualFold(p.key, key) {
			return p.value, true
		}
	}
	return nil, false
}

func (v value) encode() []byte {
	b := codec.AppendHead(nil, v.major, uint64(len(v.parts)))
	for _, p := range v.parts {
		b = append(append(b, p.key...), p.value...)
	}
	return b
}

func nameIn(key []byte) string {
	var name any
	if err := codec.Unbounded.Unmarshal(key, &name); err != nil {
		return "?"
	}
	return fmt.Sprint(name)
}

// Image is an encoded value in the current version, with and without the fields that this program does not know.
type Image struct {
	Stored []byte // with them; nil: nothing is stored
	Known  []byte // without them: what this program writes for the same value
}

// Complete reports whether Stored has all fields of Known, a value of type t.
func (i Image) Complete(t reflect.Type) bool { return !lacksField(codec.Of(t), i.Stored, i.Known) }

// Unknown fields belong to a place in the state, so they cannot follow a struct that an older program moves. The
// stored bytes do not show a move either: it looks like a removal and an unrelated write. So a change is refused if
// it may be a move of a struct whose unknown fields hold data:
//
//   - it removes that struct, and adds or changes another of the same type;
//   - it changes or removes a field of that struct, and adds a struct of any type with the field's previous value; or
//   - it changes or removes that struct, and the previous value appears in another place.
//
// A program that has dropped a field without raising its version sees unknown fields too. Releases before cluster
// version 4 let it remove and add, and an upgrade of Drover must not stop it. So the first two rules (strict) apply
// only once a later release has written the state without unknown fields.

// mayHaveMoved reports whether the change from the stored state to now may be such a move.
func mayHaveMoved(t *codec.Type, stored Image, now []byte, strict bool) bool {
	d := diff{}
	d.compare(t, stored.Stored, stored.Known, now)
	for _, c := range d { // unordered: any one will do
		reappears := slices.ContainsFunc(c.values, func(v []byte) bool { return c.vacated[string(v)] })
		copied := slices.ContainsFunc(c.added, d.hasVacated)
		if reappears || strict && (c.removed && c.written || copied) {
			return true
		}
	}
	return false
}

// diff collects the changes to the structs of a state, by type.
type diff map[*codec.Type]*structChanges

func (d diff) hasVacated(field string) bool {
	for _, c := range d { // unordered: any one will do
		if c.vacated[field] {
			return true
		}
	}
	return false
}

type structChanges struct {
	removed bool            // one with unknown data
	written bool            // one was added, or changed other than by a removal from it
	vacated map[string]bool // previous values of those with unknown data, and of their changed fields
	added   []string        // the fields of those that were added, each as its key and value
	values  [][]byte        // the new values of those that were added or changed
}

// compare records the changes at one place and below it, and reports whether a struct with unknown data was removed.
// was, known and now are nil where that form of the state has no value.
func (d diff) compare(t *codec.Type, was, known, now []byte) (removed bool) {
	if t == nil || bytes.Equal(known, now) {
		return false
	}
	w, k, n := parse(was), parse(known), parse(now)
	for i, p := range k.parts {
		member, permanent := t.Member(p.key)
		next := n.member(i, p.key)
		if next == nil && permanent && n.major == codec.MajorMap { // omitted because it is empty
			next = emptyMap
		}
		removed = d.compare(member, w.member(i, p.key), p.value, next) || removed
	}
	for i, p := range n.parts {
		if k.member(i, p.key) == nil {
			member, _ := t.Member(p.key)
			d.compare(member, nil, nil, p.value)
		}
	}
	t = t.Struct()
	if t == nil {
		return removed
	}
	c := d[t]
	if c == nil {
		c = &structChanges{vacated: map[string]bool{}}
		d[t] = c
	}
	unknown := k.major == codec.MajorMap && hasUnknownData(was, known)
	if unknown {
		c.vacated[string(known)] = true
	}
	c.noteFields(k, n, unknown)
	if n.major != codec.MajorMap {
		c.removed = c.removed || unknown
		return removed || unknown
	}
	c.written, c.values = c.written || !removed, append(c.values, now)
	return removed
}

// noteFields records the fields that are not empty, of a struct that was added or has unknown data.
func (c *structChanges) noteFields(known, now value, unknown bool) {
	for _, p := range now.parts {
		if known.major != codec.MajorMap && !isEmptyItem(p.value) {
			c.added = append(c.added, string(p.key)+string(p.value))
		}
	}
	for _, p := range known.parts {
		if unknown && !bytes.Equal(now.byKey[string(p.key)], p.value) {
			c.vacated[string(p.key)+string(p.value)] = true
		}
	}
}

// hasUnknownData reports whether was has a field that known lacks, and that is not null. A zero counts: it may have
// been written for a pointer, which would become nil.
func hasUnknownData(was, known []byte) bool {
	if known == nil {
		return was != nil && was[0] != codec.Null
	}
	if bytes.Equal(was, known) {
		return false
	}
	w, k := parse(was), parse(known)
	for i, p := range w.parts {
		mine := k.member(i, p.key)
		if mine == nil && p.key != nil {
			mine, _ = k.find(p.key)
		}
		if hasUnknownData(p.value, mine) {
			return true
		}
	}
	return false
}

// isEmptyItem reports whether b is 0, false, null, or an empty string, list or map.
func isEmptyItem(b []byte) bool {
	return len(b) == 1 && bytes.Contains([]byte{0x00, 0xf4, codec.Null, 0x40, 0x60, 0x80, 0xa0}, b)
}

// member returns the value under a key of a map or, for a nil key, at an index of a list. It is nil if there is none.
func (v value) member(i int, key []byte) []byte {
	if key == nil && v.major == codec.MajorList && i < len(v.parts) {
		return v.parts[i].value
	}
	return v.byKey[string(key)]
}
