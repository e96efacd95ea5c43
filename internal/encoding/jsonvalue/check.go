package jsonvalue

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// maxPath bounds the path of fields in an error, in bytes.
const maxPath = 200

// checker walks a text along the shape of a Go type, and finds what encoding/json would silently drop or replace. It
// skips what encoding/json refuses by itself, such as a value of the wrong type.
type checker struct {
	jsonscan.Scanner
	text []byte
	// retry says that an unmarshaler has refused a float in place of an integer.
	retry bool

	unknownKey bool   // a key matches no field
	rewritten  []byte // text[:copied] with its replacements
	copied     int
}

// replace substitutes the value that was just read.
func (c *checker) replace(value []byte, with string) {
	end := c.Offset()
	c.rewritten = append(append(c.rewritten, c.text[c.copied:end-len(value)]...), with...)
	c.copied = end
}

// result returns the text with its replacements.
func (c *checker) result() []byte {
	if c.copied == 0 {
		return c.text
	}
	return append(c.rewritten, c.text[c.copied:]...)
}

func (c *checker) value(s *shape) error {
	first := c.Peek()
	untyped := s.form >= formAny
	switch {
	case first == 'n':
		c.Skip()
		return checkNull(s)
	case s.form == formPointer:
		return c.value(s.elem)
	case s.form == formCustom && s.typ != nil && c.retry:
		if text := c.Skip(); json.Unmarshal(text, reflect.New(s.typ).Interface()) != nil {
			c.replace(text, string(plainNumbers(text)))
		}
	case first == '{' && s.form == formStruct:
		return c.fields(s)
	case first == '{' && (s.form == formMap || untyped):
		return c.members(s)
	case first == '[' && (s.form == formList || untyped):
		return c.elements(s)
	case first == '"':
		return checkString(s, c.Skip())
	case first != '-' && (first < '0' || first > '9'):
		c.Skip()
	case s.form == formAny:
		return checkFloat(c.Skip())
	default:
		if number := c.Skip(); s.form == formInteger && bytes.ContainsAny(number, ".eE") {
			if plain, ok := whole(string(number)); ok {
				c.replace(number, plain)
			}
		}
	}
	return nil
}

func (c *checker) fields(s *shape) error {
	seen := make([]bool, 64) // on the stack
	if len(s.fields) > len(seen) {
		seen = make([]bool, len(s.fields))
	}
	for more := c.Open(); more; more = c.Next('}') {
		key := jsonscan.Unquote(c.Key())
		i := s.fieldIndex(key)
		if i < 0 {
			c.unknownKey = true
			c.Skip()
			continue
		}
		if seen[i] {
			return duplicate(key)
		}
		seen[i], c.unknownKey = true, c.unknownKey || s.fields[i].badTag
		if err := c.field(&s.fields[i]); err != nil {
			if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && len(e.Field) < maxPath {
				e.Field = strings.TrimSuffix(s.fields[i].name+"."+e.Field, ".")
			}
			return err
		}
	}
	return nil
}

// field accepts null for any field. It leaves the zero value, as omitting the field does.
func (c *checker) field(f *field) error {
	if c.Peek() == 'n' {
		c.Skip()
		return nil
	}
	if !f.quoted || c.Peek() != '"' {
		return c.value(f.shape)
	}
	text := c.Skip()
	if err := checkString(f.shape, text); err != nil {
		return err
	}
	switch inner := jsonscan.Unquote(text); { // the option ",string" wraps JSON in a string
	case string(inner) == "null":
		return checkNull(f.shape)
	case bytes.HasPrefix(inner, []byte(`"`)) && jsonscan.Valid(inner):
		return checkString(f.shape, bytes.TrimSpace(inner))
	}
	return nil
}

// members checks an object that is not decoded into a struct.
func (c *checker) members(s *shape) error {
	keys := make([][]byte, 0, 8) // on the stack
	for more := c.Open(); more; more = c.Next('}') {
		key := c.Key()
		if err := checkString(s, key); err != nil {
			return err
		}
		keys = append(keys, jsonscan.Unquote(key))
		if err := c.value(s.elem); err != nil {
			return err
		}
	}
	if s.form == formMap && s.typ.Key() != stringType {
		return distinctAs(s.typ.Key(), keys)
	}
	slices.SortFunc(keys, bytes.Compare)
	for i := 1; i < len(keys); i++ {
		if bytes.Equal(keys[i-1], keys[i]) {
			return duplicate(keys[i])
		}
	}
	return nil
}

// distinctAs refuses keys that are equal once they are converted to t, as "1" and "01" are for an integer.
func distinctAs(t reflect.Type, keys [][]byte) error {
	seen := make(map[any]bool, len(keys))
	for _, key := range keys {
		value, err := parseKey(t, key)
		if err != nil {
			return nil // encoding/json reports it
		}
		if seen[value] {
			return duplicate(key)
		}
		seen[value] = true
	}
	return nil
}

func parseKey(t reflect.Type, key []byte) (any, error) {
	if reflect.PointerTo(t).Implements(textUnmarshalerType) {
		v := reflect.New(t)
		err := v.Interface().(encoding.TextUnmarshaler).UnmarshalText(key)
		return v.Elem().Interface(), err
	}
	switch zero := reflect.Zero(t); {
	case zero.CanInt():
		return strconv.ParseInt(string(key), 10, 64)
	case zero.CanUint():
		return strconv.ParseUint(string(key), 10, 64)
	}
	return string(key), nil
}

func (c *checker) elements(s *shape) error {
	n := 0
	for more := c.Open(); more; more = c.Next(']') {
		n++
		if err := c.value(s.elem); err != nil {
			return err
		}
	}
	if s.form == formList && s.typ.Kind() == reflect.Array && n != s.typ.Len() {
		return fmt.Errorf("a list has %d elements: want exactly %d", n, s.typ.Len())
	}
	return nil
}

func duplicate(key []byte) error {
	return fmt.Errorf("duplicate key %.100q: send each key once", string(key))
}

func checkNull(s *shape) error {
	if s.notNull == nil {
		return nil
	}
	return &json.UnmarshalTypeError{Value: "null", Type: s.notNull}
}

// checkString refuses an escape that would become U+FFFD. The text itself is known to be UTF-8.
func checkString(s *shape, quoted []byte) error {
	if s.form != formRaw && bytes.Contains(quoted, []byte(`\u`)) && !utf8.Valid(jsonscan.Unquote(quoted)) {
		return errors.New(`a string has an unpaired surrogate (\ud800 to \udfff): send whole characters`)
	}
	return nil
}

// checkFloat refuses an integer that a float64 changes, such as a 64-bit ID. Both the exact and the shortest spelling
// of a float64 are accepted.
func checkFloat(number []byte) error {
	const alwaysExact = 15 // digits
	if len(number) <= alwaysExact || bytes.ContainsAny(number, ".eE") {
		return nil
	}
	text := string(number)
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || text == strconv.FormatFloat(f, 'f', 0, 64) || text == strconv.FormatFloat(f, 'f', -1, 64) {
		return nil // encoding/json reports a number that is out of range
	}
	return fmt.Errorf("the integer %.100s would be rounded to a 64-bit float: send it as a string", text)
}
