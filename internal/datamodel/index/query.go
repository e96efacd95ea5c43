package index

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// Query fixes the first fields of an index, and may bound the next one. Each part is JSON, or empty.
type Query struct {
	Equal        string // an array
	From, Before string // inclusive and exclusive, whichever way the field is sorted
}

// Range returns the keys that a query selects, from inclusive and to exclusive. A bound selects only its own type.
func (x *Index) Range(q Query) (from, to []byte, _ error) {
	var equal []json.RawMessage
	if q.Equal != "" && json.Unmarshal([]byte(q.Equal), &equal) != nil {
		return nil, nil, fmt.Errorf(`equal is %.40q: give a JSON array, such as ["open"]`, q.Equal)
	}
	bounded := q.From != "" || q.Before != ""
	if len(equal) > len(x.By) {
		return nil, nil, fmt.Errorf("equal has %d values, and the index has only the fields %s", len(equal), x.paths())
	} else if bounded && len(equal) == len(x.By) {
		return nil, nil, fmt.Errorf("equal fixes all fields (%s), which leaves none for from and before", x.paths())
	}
	var prefix []byte
	for i, value := range equal {
		if !isScalar(value) {
			return nil, nil, fmt.Errorf("the value for %s is %.40q: give one string, number, boolean or null",
				x.By[i].Path, value)
		}
		prefix = x.By[i].appendValue(prefix, value)
	}
	if !bounded {
		return prefix, End(prefix), nil
	}
	return x.By[len(equal)].between(slices.Clip(prefix), q)
}

func (f Field) between(prefix []byte, q Query) (from, to []byte, _ error) {
	low, errLow := f.bound(prefix, "from", q.From)
	high, errHigh := f.bound(prefix, "before", q.Before)
	if err := cmp.Or(errLow, errHigh); err != nil {
		return nil, nil, err
	}
	n := len(prefix)
	if low != nil && high != nil && low[n] != high[n] {
		return nil, nil, errors.New("from and before have different types: give two numbers or two strings")
	}
	ofType := slices.Concat(low, high)[:n+1]
	from, to = ofType, End(ofType)
	if low != nil && f.Descending {
		to = End(low)
	} else if low != nil {
		from = low
	}
	if high != nil && f.Descending {
		from = End(high)
	} else if high != nil {
		to = high
	}
	return from, to, nil
}

func (f Field) bound(prefix []byte, name, text string) ([]byte, error) {
	value := []byte(strings.TrimSpace(text))
	switch {
	case text == "":
		return nil, nil
	case !jsonscan.Valid(value) || !isScalar(value) || value[0] == 'n':
		return nil, fmt.Errorf("%s is %.40q: give a number, or a string in double quotes", name, text)
	case value[0] == '"' && len(jsonscan.Unquote(value)) > MaxString:
		return nil, fmt.Errorf("%s is too long: strings are ordered by their first %d bytes", name, MaxString)
	}
	return f.appendValue(prefix, value), nil
}

func (x *Index) paths() string {
	paths := make([]string, len(x.By))
	for i, f := range x.By {
		paths[i] = f.Path
	}
	return strings.Join(paths, ", ")
}

// End returns the least key after all keys with a prefix. No key of an index begins with 0xff.
func End(prefix []byte) []byte {
	for i, c := range slices.Backward(prefix) {
		if c != 0xff {
			return append(prefix[:i:i], c+1)
		}
	}
	return []byte{0xff}
}
