package codec

import (
	"bytes"
	"encoding/json"
	"reflect"
)

// CheckZones returns an error if b, the JSON of *v, has a time whose zone offset has seconds, as historical local
// times do. JSON drops those seconds, so the time would read back as another instant.
func CheckZones(v any, b []byte) error {
	if !hasZoneOffset(b) {
		return nil
	}
	return walkJSON(v, checkZone)
}

// hasZoneOffset reports whether a string in b ends like a time outside UTC, as in +01:00.
func hasZoneOffset(b []byte) bool {
	for at := 0; ; at++ {
		next := bytes.IndexByte(b[at:], ':')
		if next < 0 {
			return false
		}
		at += next
		if at >= 3 && at+3 < len(b) && b[at+3] == '"' && (b[at-3] == '+' || b[at-3] == '-') {
			return true
		}
	}
}

type zonedTime interface {
	Zone() (string, int)
	Year() int
	IsZero() bool
}

// hasNoYear reports whether t was parsed without a year, as a time of day is. It then names no instant, and JSON keeps
// its clock reading. The zero time is in that year too, in zones west of UTC.
func hasNoYear(t zonedTime) bool { return t.Year() == 0 && !t.IsZero() }

// checkZone checks a time, or a struct that is written as the time that it embeds, or a pointer to either.
func checkZone(v reflect.Value) *valueError {
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct || !v.CanInterface() {
		return nil
	}
	zoned, ok := reflect.TypeAssert[zonedTime](v)
	if !ok {
		return nil
	}
	b, err := call(func() ([]byte, error) {
		_, offset := zoned.Zone() // panics if an embedded pointer is nil
		if offset%60 == 0 || hasNoYear(zoned) {
			return nil, nil
		}
		return json.Marshal(zoned)
	})
	if err == nil && hasZoneOffset(b) {
		return errorf("is in a zone whose offset has seconds, which JSON cannot hold: convert it with UTC()")
	}
	return nil
}
