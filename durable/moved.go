package durable

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/internal/data/codec"
)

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
func mayHaveMoved(t *codec.Type, stored image, now []byte, strict bool) bool {
	if bytes.Equal(stored.all, stored.known) {
		return false
	}
	d := diff{}
	d.compare(t, stored.all, stored.known, now)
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
	w, k, n := open(was), open(known), open(now)
	for i, p := range k.parts {
		member, permanent := t.Member(p.key)
		next := n.member(i, p.key)
		if next == nil && permanent && n.major == majorMap { // omitted because it is empty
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
	unknown := k.major == majorMap && hasUnknownData(was, known)
	if unknown {
		c.vacated[string(known)] = true
	}
	c.noteFields(k, n, unknown)
	if n.major != majorMap {
		c.removed = c.removed || unknown
		return removed || unknown
	}
	c.written, c.values = c.written || !removed, append(c.values, now)
	return removed
}

// noteFields records the fields that are not empty, of a struct that was added or has unknown data.
func (c *structChanges) noteFields(known, now value, unknown bool) {
	for _, p := range now.parts {
		if known.major != majorMap && !isEmptyItem(p.value) {
			c.added = append(c.added, string(p.key)+string(p.value))
		}
	}
	for _, p := range known.parts {
		if unknown && !bytes.Equal(now.at[string(p.key)], p.value) {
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
	w, k := open(was), open(known)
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
	if key == nil && v.major == majorList && i < len(v.parts) {
		return v.parts[i].value
	}
	return v.at[string(key)]
}
