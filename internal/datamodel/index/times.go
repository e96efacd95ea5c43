package index

import (
	"encoding/json"
	"regexp"
)

var (
	// dateText is the JSON of a JavaScript Date. Such texts sort like their times, but only among themselves.
	dateText = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$`)
	timeText = regexp.MustCompile(`^\d{4}-\d\d-\d\d([T ]\d\d:\d\d|$)`)
)

// Dates returns the fields, by position, that a valid query compares with the text of a JavaScript Date.
func (q Query) Dates() (fields []int) {
	var equal []json.RawMessage
	_ = json.Unmarshal([]byte(q.Equal), &equal) // it may be empty
	for i, value := range append(equal, []byte(q.From), []byte(q.Before)) {
		var text string
		if json.Unmarshal(value, &text) == nil && dateText.MatchString(text) {
			fields = append(fields, min(i, len(equal)))
		}
	}
	return fields
}

// HasOtherTime reports whether a field in the key of a row is a time in another form than that of a Date.
func (x *Index) HasOtherTime(key []byte, field int) bool {
	var text []byte
	for i := 0; i <= field && i < len(x.By); i++ {
		text, key = x.By[i].cutValue(key)
	}
	return timeText.Match(text) && !dateText.Match(text)
}

// Leading returns the part of a key that holds its first n fields.
func (x *Index) Leading(key []byte, n int) []byte {
	rest := key
	for _, f := range x.By[:min(n, len(x.By))] {
		_, rest = f.cutValue(rest)
	}
	return key[:len(key)-len(rest)]
}

// cutValue removes what appendValue has written from the beginning of a key. It returns the text of a string.
func (f Field) cutValue(key []byte) (text, rest []byte) {
	at := func(i int) byte {
		switch {
		case i >= len(key):
			return 0
		case f.Descending:
			return ^key[i]
		}
		return key[i]
	}
	n := 1
	switch at(0) {
	case typeBoolean:
		n = 2
	case typeNumber:
		n = 10
		if at(9) != 1 {
			n += 8
		}
	case typeString:
		for ; at(n) > 1; n++ {
			text = append(text, at(n)-2)
		}
		n += 1 + 16*int(at(n))
	}
	return text, key[min(n, len(key)):]
}
