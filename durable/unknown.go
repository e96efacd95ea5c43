package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/data/codec"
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
// unknown fields is refused. So is a change that moves a value with unknown fields to another place (moved.go).

// read decodes what was kept. whole says that this program knows every field.
func read[T any](b []byte) (v T, whole bool, err error) {
	pointer, whole, err := readAs(reflect.TypeFor[T](), b)
	return *pointer.(*T), whole, err
}

// readAs is read for a value of type t. It returns a pointer to the value, even with an error.
func readAs(t reflect.Type, b []byte) (pointer any, whole bool, err error) {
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

// lenient decodes what Drover has written, without any limit but its size.
var lenient = codec.Unbounded

// withUnknownFields returns the state now with the unknown fields of the stored one. Matching bytes cannot tell a
// field from a map key whose encoding has changed, so it verifies that this program reads the result as now.
func withUnknownFields(t reflect.Type, stored image, now []byte, strict bool) ([]byte, error) {
	if mayHaveMoved(codec.Of(t), stored, now, strict) {
		return nil, errUnknownFields("a value that the command may have moved")
	}
	all, err := merge(codec.Of(t), "state", stored.all, stored.known, now)
	if err != nil || bytes.Equal(all, now) {
		return all, err
	}
	if s, _, err := readAs(t, all); err == nil {
		if again, err := encodeValue(s, codec.Unchecked); err == nil && sameState(t, again, now) {
			return all, nil
		}
	}
	return nil, errUnknownFields("state")
}

// sameState reports whether now is, or reads back as, the encoded state. A marshaler may normalize what it reads.
func sameState(t reflect.Type, encoded, now []byte) bool {
	if bytes.Equal(encoded, now) {
		return true
	}
	s, _, err := readAs(t, now)
	if err == nil {
		now, err = encodeValue(s, codec.Unchecked)
	}
	return err == nil && bytes.Equal(encoded, now)
}

// errNewerState is wrapped by the errors of changes that would lose what a newer program has stored.
var errNewerState = errors.New("run the newer program; or, if nobody needs the fields, raise Options.Version")

func errUnknownFields(where string) error {
	return fmt.Errorf("%s has fields that this program does not know, and would lose them by this change: %w", where,
		errNewerState)
}

// merge gives now with the unknown fields of was. where names the place, for an error.
func merge(t *codec.Type, where string, was, known, now []byte) ([]byte, error) {
	switch {
	case bytes.Equal(was, known):
		return now, nil
	case bytes.Equal(known, now):
		return was, nil
	}
	w, k, n := open(was), open(known), open(now)
	switch [3]byte{w.major, k.major, n.major} {
	case [3]byte{majorMap, majorMap, majorMap}:
		return mergeMap(t, where, w, k, n)
	case [3]byte{majorList, majorList, majorList}:
		return mergeList(where, w, k, n)
	case [3]byte{majorMap, majorMap, opaque}:
		if now[0] != codec.Null { // the value is now written by its marshaler
			return nil, errUnknownFields(where)
		}
	}
	return now, nil
}

var emptyMap = []byte{majorMap << 5}

func mergeMap(t *codec.Type, where string, was, known, now value) ([]byte, error) {
	// omitempty and omitzero leave out a struct whose known fields are empty. It may still have unknown ones.
	for _, p := range known.parts {
		if _, permanent := t.Member(p.key); permanent && now.at[string(p.key)] == nil {
			now.parts = append(now.parts, part{key: p.key})
		}
	}
	for i, p := range now.parts {
		member, permanent := t.Member(p.key)
		k, there := known.at[string(p.key)]
		if !there && !permanent {
			continue
		}
		if w, there := was.find(p.key); there {
			merged, err := merge(member, where+"."+nameIn(p.key), w, orEmptyMap(k), orEmptyMap(p.value))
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
		if p.key[0]>>5 == majorMap { // the key has unknown fields, so this program sees it as another key
			return nil, errUnknownFields("a key of " + where)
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
				"lose by this change: %w", where, errNewerState)
		}
	}
	return now.encode(), nil
}

// value is a CBOR value, taken apart if it is a list or a map.
type value struct {
	major byte
	parts []part
	at    map[string][]byte // of a map: values by key
}

type part struct{ key, value []byte } // an element of a list has no key

// The major types of CBOR.
const (
	majorText = 3
	majorList = 4
	majorMap  = 5
	opaque    = 255 // no major type: a value that is kept or replaced as a whole

	withoutLength = 31 // in the place of a length
)

// open takes a value apart. Drover writes each length beforehand; a type that encodes itself may not.
func open(b []byte) value {
	if len(b) == 0 {
		return value{major: opaque}
	}
	v := value{major: b[0] >> 5}
	if v.major != majorList && v.major != majorMap || b[0]&31 == withoutLength {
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
		rest, err := lenient.UnmarshalFirst(b, &item)
		if err != nil {
			panic("durable: " + err.Error()) // it was decoded before
		}
		b = rest
		return item
	}
	if v.major == majorMap {
		v.at = make(map[string][]byte, n)
	}
	for range n {
		var p part
		if v.major == majorMap {
			p.key = next()
		}
		p.value = next()
		v.parts = append(v.parts, p)
		if v.at != nil {
			v.at[string(p.key)] = p.value
		}
	}
	return v
}

// find gives the value under a key of a map. As when it is decoded, names may differ by capitals if there is no better
// one.
func (v value) find(key []byte) (found []byte, there bool) {
	found, there = v.at[string(key)]
	if there || key[0]>>5 != majorText {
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
	b := codec.AppendHead(nil, v.major<<5, uint64(len(v.parts)))
	for _, p := range v.parts {
		b = append(append(b, p.key...), p.value...)
	}
	return b
}

func nameIn(key []byte) string {
	var name any
	if err := lenient.Unmarshal(key, &name); err != nil {
		return "?"
	}
	return fmt.Sprint(name)
}
