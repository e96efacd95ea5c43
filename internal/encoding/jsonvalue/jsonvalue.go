// Package jsonvalue reads one JSON value into a Go type, as Drover does with what people and their programs send.
// encoding/json fills the value, after a check that it will not drop or replace any part of the input.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// Decode reads the one value that text holds. These are errors:
//   - a key that T does not have, a duplicate key, and two keys that name the same field or map entry;
//   - null as the whole value, a list element or a map value, except for a pointer, slice, map, interface, empty
//     struct, or a json.Unmarshaler other than time.Time and big.Int (a struct field that is null counts as omitted);
//   - a list whose length differs from that of its array;
//   - invalid UTF-8, and an unpaired surrogate outside a json.RawMessage;
//   - an integer that would be rounded to fit the float64 in an interface.
//
// Programs that know no other numbers than floats write 100.0 or 1e2. Such a number is accepted where T wants an
// integer.
func Decode[T any](text []byte) (T, error) {
	if v, ok := decodeInteger[T](text); ok {
		return v, nil
	}
	v, err := decode[T](text, false)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if _, ok := whole(strings.TrimPrefix(e.Value, "number ")); ok {
			v, err = decode[T](text, true)
		}
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if path := fieldPath(reflect.TypeFor[T](), e.Field); path != e.Field { // an unmarshaler may share its error
			e.Field = path
		}
	}
	return v, err
}

// decodeInteger reads a short natural number into an int or an int64. In a module, reflection takes longer for that
// than a small handler does.
func decodeInteger[T any](text []byte) (v T, ok bool) {
	const maxDigits = 9 // which fit into any int
	if len(text) == 0 || len(text) > maxDigits || text[0] == '0' && len(text) > 1 {
		return v, false
	}
	n := 0
	for _, c := range text {
		if c-'0' > 9 {
			return v, false
		}
		n = 10*n + int(c-'0')
	}
	switch p := any(&v).(type) {
	case *int:
		*p = n
	case *int64:
		*p = int64(n)
	default:
		return v, false
	}
	return v, true
}

func decode[T any](text []byte, retry bool) (v T, err error) {
	if !utf8.Valid(text) {
		return v, errors.New("the JSON is not valid UTF-8: send binary data as base64")
	}
	c := checker{Scanner: jsonscan.New(text), text: text, retry: retry}
	if err := c.value(shapeOf(reflect.TypeFor[T]())); err != nil || !c.Done() {
		if !jsonscan.Valid(text) {
			err = syntaxError(text)
		}
		return v, err
	}
	text = c.result()
	if raw, ok := any(&v).(*json.RawMessage); ok { // saves two passes over a document
		*raw = bytes.Clone(bytes.TrimSpace(text))
		return v, nil
	}
	if c.unknownKey { // only a Decoder reports it, and a Decoder is slower
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		err = d.Decode(&v)
		return v, err
	}
	err = json.Unmarshal(text, &v)
	return v, err
}

// syntaxError says what is wrong with an invalid text.
func syntaxError(text []byte) error {
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)); err != nil {
		return err
	}
	return errors.New("there is more text after the JSON value")
}

// plainNumbers writes the whole numbers of a text without fraction and exponent, and keeps all else.
func plainNumbers(text []byte) []byte {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	out, kept := make([]byte, 0, len(text)), 0
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		number, _ := token.(json.Number)
		if plain, ok := whole(string(number)); ok {
			end := int(d.InputOffset())
			out = append(append(out, text[kept:end-len(number)]...), plain...)
			kept = end
		}
	}
	return append(out, text[kept:]...)
}

// exact is where floats stop holding every whole number. A larger float may have been rounded by whoever wrote it.
const exact = 1 << 53

// whole returns the plain form of a float that is exactly a whole number.
func whole(number string) (plain string, ok bool) {
	if !strings.ContainsAny(number, ".eE") {
		return "", false
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || f != math.Trunc(f) || math.Abs(f) > exact {
		return "", false
	}
	plain = strconv.FormatInt(int64(f), 10)
	return plain, digits(plain) == digits(number) // they differ if parsing has rounded
}

// digits returns the significant digits of a number.
func digits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}
