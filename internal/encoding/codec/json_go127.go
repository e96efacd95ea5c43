//go:build go1.27 && goexperiment.jsonv2

package codec

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// Go 1.26 escapes U+2028 and U+2029 in Go strings, but not in what a json.Marshaler returns. Go 1.27 escapes them in
// both or in neither. So a marshaler's separators pass the encoder as invalid UTF-8, which it never writes itself.
var (
	hideSeparators    = strings.NewReplacer("\xff", "\xff\xff", "\u2028", "\xff\xfe", "\u2029", "\xff\xfd")
	restoreSeparators = strings.NewReplacer("\xff\xff", "\xff", "\xff\xfe", "\u2028", "\xff\xfd", "\u2029")
	escapeSeparators  = strings.NewReplacer("\u2028", `\u2028`, "\u2029", `\u2029`, "\ufffd", `\ufffd`)
)

// keepRawSeparators turns b[start:], the JSON of v, into what Go 1.26 writes.
func keepRawSeparators(b []byte, start int, v any) []byte {
	if !bytes.Contains(b[start:], []byte(`\u202`)) && !bytes.Contains(b[start:], []byte("\ufffd")) {
		return b
	}
	hooks := jsonv2.JoinMarshalers(jsonv2.MarshalToFunc(marshalHidden), jsonv2.MarshalToFunc(marshalInvalid))
	hidden, err := jsonv2.Marshal(v, json.DefaultOptionsV1(), jsontext.EscapeForHTML(false),
		jsonv2.WithMarshalers(hooks))
	text := restoreSeparators.Replace(string(hidden))
	onlyEscapesDiffer := escapeSeparators.Replace(text) == escapeSeparators.Replace(string(b[start:]))
	if err != nil || !onlyEscapesDiffer {
		return b
	}
	return append(b[:start], text...)
}

func marshalHidden(e *jsontext.Encoder, m json.Marshaler) error {
	kind, length := e.StackIndex(e.StackDepth())
	if kind == '{' && length%2 == 0 { // the key of a map does not use MarshalJSON
		return errors.ErrUnsupported
	}
	raw, err := m.MarshalJSON()
	hidden := hideSeparators.Replace(string(raw))
	if err != nil || hidden == string(raw) {
		return errors.ErrUnsupported
	}
	return e.WriteValue(jsontext.Value(hidden))
}

// marshalInvalid writes each invalid byte of a string as an escape, as Go 1.26 does. Go 1.27 writes U+FFFD itself.
func marshalInvalid(e *jsontext.Encoder, pointer any) error {
	switch pointer.(type) {
	case json.Marshaler, encoding.TextMarshaler:
		return errors.ErrUnsupported
	}
	v := reflect.Indirect(reflect.ValueOf(pointer))
	if v.Kind() != reflect.String || utf8.ValidString(v.String()) {
		return errors.ErrUnsupported
	}
	text, out := v.String(), []byte{'"'}
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], "\ufffd") {
			out = append(out, `\ufffd`...)
			continue
		}
		quoted, _ := jsontext.AppendQuote(nil, string(r)) // it is valid
		out = append(out, quoted[1:len(quoted)-1]...)
	}
	return e.WriteValue(append(out, '"'))
}

// FieldPath returns the Field of a json.UnmarshalTypeError without the indexes and keys that Go 1.27 adds. Keys are
// users' data, which must not reach a log, so only the names of fields in the type of v remain.
func FieldPath(v any, path string) string {
	var names []string
	seen := map[reflect.Type]bool{}
	var collect func(reflect.Type)
	collect = func(t reflect.Type) {
		if seen[t] {
			return
		}
		seen[t] = true
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			collect(t.Elem())
		case reflect.Struct:
			for f := range t.Fields() {
				tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				names = append(names, strings.Split(cmp.Or(tag, f.Name), ".")...)
				collect(f.Type)
			}
		}
	}
	collect(reflect.TypeOf(v))
	isKey := func(step string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, step) })
	}
	return strings.Join(slices.DeleteFunc(strings.Split(path, "."), isKey), ".")
}
