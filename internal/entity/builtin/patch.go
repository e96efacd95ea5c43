package builtin

import (
	"bytes"
	"cmp"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// merged applies a merge patch (RFC 7386): null removes a member, an object is merged into an object, and anything
// else replaces the value. Members keep their order and spelling, and new ones are appended. Both texts are read once,
// however deeply they are nested, and only the members that the patch names are taken apart.
func merged(doc, patch Document) (Document, error) {
	if doc == nil {
		doc = Document("null")
	}
	change, err := parse(patch)
	if err != nil {
		return nil, err
	}
	s := jsonscan.New(doc)
	was := nextNamed(&s, doc, change)
	if !s.Done() {
		return nil, errNoJSON
	}
	return bytes.Join(was.merge(change).appendTo(make([][]byte, 0, 16)), nil), nil
}

// value is a part of a JSON text.
type value struct {
	text     []byte // as it is written; nil: it has changed
	isObject bool
	members  []member
	byName   map[string]*value // of the members of a change; see nextNamed
}

type member struct {
	key   []byte // as it is written; nil: the text of value is consecutive members that stay as they are
	value *value // nil: it was removed
}

func (m member) name() string { return string(jsonscan.Unquote(m.key)) }

func parse(text []byte) (*value, error) {
	s := jsonscan.New(text)
	v := next(&s, text)
	if !s.Done() {
		return nil, errNoJSON
	}
	return v, nil
}

// next reads the next value of a text.
func next(s *jsonscan.Scanner, text []byte) *value {
	if s.Peek() != '{' {
		return &value{text: s.Skip()}
	}
	v, start := &value{isObject: true}, s.Offset()
	for more := s.Open(); more; more = s.Next('}') {
		v.members = append(v.members, member{s.Key(), next(s, text)})
	}
	v.text = text[start:s.Offset()]
	return v
}

// nextNamed is next, but joins the members that a change does not name.
func nextNamed(s *jsonscan.Scanner, text []byte, change *value) *value {
	if s.Peek() != '{' || !change.isObject {
		return &value{text: s.Skip()}
	}
	if change.byName == nil {
		change.byName = make(map[string]*value, len(change.members))
		for _, c := range change.members {
			change.byName[c.name()] = c.value
		}
	}
	if len(change.byName) < len(change.members) { // a repeated name has several changes
		return next(s, text)
	}
	v, start := &value{isObject: true}, s.Offset()
	from, to := 0, 0 // of the members since the last named one
	join := func() {
		if from > 0 {
			v.members, from = append(v.members, member{value: &value{text: text[from:to]}}), 0
		}
	}
	for more := s.Open(); more; more = s.Next('}') {
		at, key := s.Offset(), s.Key()
		if c := change.byName[string(jsonscan.Unquote(key))]; c != nil {
			join()
			v.members = append(v.members, member{key, nextNamed(s, text, c)})
			continue
		}
		s.Skip()
		from, to = cmp.Or(from, at), s.Offset()
	}
	join()
	v.text = text[start:s.Offset()]
	return v
}

// merge returns the value with the change applied. The value may be nil.
func (v *value) merge(change *value) *value {
	if !change.isObject {
		return change
	}
	if v == nil || !v.isObject {
		v = &value{isObject: true}
	}
	v.text = nil
	index := make(map[string]int, len(change.members)) // in v.members, of the names in the change; -1: absent
	for _, c := range change.members {
		index[c.name()] = -1
	}
	for i, m := range v.members {
		earlier, named := index[m.name()]
		if !named || m.key == nil {
			continue
		}
		if earlier >= 0 { // a stored document may have duplicate keys: the last one counts
			v.members[earlier].value = nil
		}
		index[m.name()] = i
	}
	for _, c := range change.members {
		name := c.name()
		if index[name] < 0 {
			index[name] = len(v.members)
			v.members = append(v.members, member{key: c.key})
		}
		if m := &v.members[index[name]]; string(c.value.text) == "null" {
			m.value = nil
		} else {
			m.value = m.value.merge(c.value)
		}
	}
	return v
}

var openBrace, closeBrace, comma, colon = []byte("{"), []byte("}"), []byte(","), []byte(":")

// appendTo appends the pieces of the value's text.
func (v *value) appendTo(pieces [][]byte) [][]byte {
	if v.text != nil {
		return append(pieces, v.text)
	}
	pieces = append(pieces, openBrace)
	var separator []byte
	for _, m := range v.members {
		if m.value == nil {
			continue
		}
		pieces, separator = append(pieces, separator), comma
		if m.key != nil {
			pieces = append(pieces, m.key, colon)
		}
		pieces = m.value.appendTo(pieces)
	}
	return append(pieces, closeBrace)
}
