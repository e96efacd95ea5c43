// Package jsonvalue reads one JSON value into a Go type, as Drover does with what people and their programs send. It
// imports the standard library alone.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
)

// Decode reads the one value that text holds. A key that T does not have is an error.
//
// Programs that know no other numbers than floats write 100.0 or 1e2. If such a number stands where T wants a whole
// one, the text is read again with all its whole numbers written plainly.
func Decode[T any](text []byte) (T, error) {
	v, err := strictly[T](text)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if _, ok := whole(strings.TrimPrefix(e.Value, "number ")); ok {
			return strictly[T](plainNumbers(text))
		}
	}
	return v, err
}

func strictly[T any](text []byte) (v T, err error) {
	// Only a Decoder refuses unknown fields, but it costs more than a short message. Without an object there are none.
	if bytes.IndexByte(text, '{') < 0 && json.Valid(text) {
		err = json.Unmarshal(text, &v)
		return v, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		return v, err
	}
	if len(bytes.TrimLeft(text[d.InputOffset():], " \t\r\n")) > 0 {
		return v, errors.New("there is something behind the JSON value")
	}
	return v, nil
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
