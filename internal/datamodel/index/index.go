// Package index derives the keys of a secondary index from JSON values, and turns queries into ranges of those keys.
// It does no I/O. The keys are stored, so the result for a value must never change.
package index

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// The limits of an index.
const (
	MaxFields    = 4       // in By
	MaxShown     = 16      // paths in Show
	MaxShowBytes = 1 << 10 // of the shown fields as JSON
	MaxElements  = 100     // distinct ones, of an array
	maxPath      = 128
)

// TruncatedMember ends the shown fields if some were left out. No path has its name.
const TruncatedMember = `,"*truncated":true`

// Index is a checked definition.
type Index struct {
	By   []Field
	Show []Field
}

// Field is a path in a JSON value.
type Field struct {
	Path       string // names of members, separated by dots
	Descending bool
	names      []string
}

// New checks a definition. A minus before a path in by sorts it downwards.
func New(by, show []string) (*Index, error) {
	switch {
	case len(by) == 0 || len(by) > MaxFields:
		return nil, fmt.Errorf(`by has %d paths: give 1 to %d, such as by = ["status", "-placedAt"]`, len(by),
			MaxFields)
	case len(show) > MaxShown:
		return nil, fmt.Errorf("show has %d paths: give at most %d", len(show), MaxShown)
	}
	sorted, errBy := parseFields(by, true)
	shown, errShow := parseFields(show, false)
	return &Index{By: sorted, Show: shown}, cmp.Or(errBy, errShow)
}

// foreignSyntax matches what other tools have in their paths.
var foreignSyntax = regexp.MustCompile(`^\$\.|^[-+]|\[[^\]]*\]|[\[\]*/,"'\s\pC]`)

// sqlOrder matches a path with a sort order as SQL writes it.
var sqlOrder = regexp.MustCompile(`(?i)^(\S+)\s+(asc|desc)$`)

func parseFields(paths []string, sorted bool) (fields []Field, _ error) {
	for _, path := range paths {
		f := Field{Path: path}
		if sorted {
			f.Path, f.Descending = strings.CutPrefix(path, "-")
		}
		dotted := foreignSyntax.ReplaceAllString(f.Path, ".")
		f.names = strings.FieldsFunc(dotted, func(r rune) bool { return r == '.' })
		order := sqlOrder.FindStringSubmatch(f.Path)
		switch clean := strings.Join(f.names, "."); {
		case clean == "" || len(path) > maxPath || !utf8.ValidString(path):
			return nil, fmt.Errorf("%.40q is not a path: give a field's name in up to %d bytes", path, maxPath)
		case sorted && order != nil:
			near := order[1]
			if strings.EqualFold(order[2], "desc") {
				near = "-" + near
			}
			return nil, fmt.Errorf("%q is not a path: the order is ascending, or descending after a minus sign "+
				"(did you mean %q?)", path, near)
		case clean != f.Path:
			if f.Descending {
				clean = "-" + clean
			}
			return nil, fmt.Errorf("%q is not a path: separate the names of fields with dots (did you mean %q?)", path,
				clean)
		case slices.ContainsFunc(fields, func(other Field) bool { return other.Path == f.Path }):
			return nil, fmt.Errorf("the path %q appears twice: remove one", f.Path)
		}
		fields = append(fields, f)
	}
	return fields, nil
}

// find returns the field's JSON in a value, or nil.
func (f Field) find(value []byte) []byte {
	for _, name := range f.names {
		value = member(value, name)
	}
	return value
}

func member(object []byte, name string) []byte {
	s := jsonscan.New(object)
	if s.Peek() != '{' {
		return nil
	}
	for more := s.Open(); more; more = s.Next('}') {
		key, value := s.Key(), s.Skip()
		if len(value) > 0 && string(jsonscan.Unquote(key)) == name {
			return value
		}
	}
	return nil
}

// Same reports whether two values have the same text in all fields of the index, and so the same Entries.
func (x *Index) Same(a, b []byte) bool {
	differs := func(f Field) bool { return !bytes.Equal(f.find(a), f.find(b)) }
	return !slices.ContainsFunc(x.By, differs) && !slices.ContainsFunc(x.Show, differs)
}

// Lacks reports whether a value lacks a field of the index.
func (x *Index) Lacks(value []byte) bool {
	missing := func(f Field) bool { return f.find(value) == nil }
	return slices.ContainsFunc(x.By, missing) || slices.ContainsFunc(x.Show, missing)
}

// Entries is what an index has of one value.
type Entries struct {
	Keys  [][]byte // sorted and distinct; none is a prefix of another key of the index
	Shown []byte   // a JSON object, by path; empty if the index shows nothing
	// Truncated reports that Shown lacks the fields that would have exceeded MaxShowBytes.
	Truncated bool
}

// Entries returns none if the value lacks a field of By. The error names a limit that the value exceeds.
func (x *Index) Entries(value []byte) (Entries, error) {
	var found [MaxFields][]byte
	for i, f := range x.By {
		found[i] = f.find(value)
		if found[i] == nil || found[i][0] == '{' {
			return Entries{}, nil
		}
	}
	keys, array := [][]byte{make([]byte, 0, 48)}, ""
	for i, f := range x.By {
		switch {
		case found[i][0] != '[':
			for k := range keys {
				keys[k] = f.appendValue(keys[k], found[i])
			}
		case array != "":
			return Entries{}, fmt.Errorf("%s and %s are arrays, and only one field may be", array, f.Path)
		default:
			keys, array = f.elements(keys[0], found[i]), f.Path
		}
		if len(keys) > MaxElements {
			return Entries{}, fmt.Errorf("%s has more than %d elements", f.Path, MaxElements)
		}
	}
	shown, truncated := x.shown(value)
	return Entries{keys, shown, truncated && len(keys) > 0}, nil
}

// elements returns a key for each distinct scalar in an array. It stops once there are too many.
func (f Field) elements(prefix, array []byte) (keys [][]byte) {
	s := jsonscan.New(array)
	s.Peek()
	for more := s.Open(); more && len(keys) <= MaxElements; more = s.Next(']') {
		element := s.Skip()
		if !isScalar(element) {
			continue
		}
		key := f.appendValue(slices.Clip(prefix), element)
		if i, found := slices.BinarySearchFunc(keys, key, bytes.Compare); !found {
			keys = slices.Insert(keys, i, key)
		}
	}
	return keys
}

func (x *Index) shown(value []byte) (_ []byte, truncated bool) {
	b := []byte{}
	for _, f := range x.Show {
		text := f.find(value)
		if text == nil {
			continue
		}
		named := append(contract.AppendString(append(b, ','), f.Path), ':')
		if len(named)+len(text) < MaxShowBytes {
			b = append(named, text...)
		} else {
			truncated = true
		}
	}
	if truncated {
		b = append(b, TruncatedMember...)
	}
	if len(b) == 0 {
		return b, false
	}
	b[0] = '{'
	return append(b, '}'), truncated
}
