package codec

import (
	"strings"
	"testing"
	"time"
)

// JSON writes a zone's offset in minutes, so a time in a zone with seconds would read back as another instant.
func TestVerifyJSONRefusesShiftedTimes(t *testing.T) {
	type person struct {
		Born   time.Time
		Visits map[string][]*time.Time
		ByDay  map[time.Time]int
		Cached time.Time `json:"-"`
	}
	in := func(offset int) time.Time { return time.Date(1890, 1, 1, 12, 0, 0, 0, time.FixedZone("", offset)) }
	berlin, accra := in(53*60+28), in(-52)
	for _, c := range []struct {
		value person
		path  string // of the refused time
	}{
		{person{Born: berlin}, ".Born"},
		{person{Born: accra}, ".Born"},
		{person{Visits: map[string][]*time.Time{"a": {nil, &berlin}}}, "[1]"},
		{person{ByDay: map[time.Time]int{berlin: 1}}, ".ByDay[key]"},
		{person{Born: berlin.UTC()}, ""},
		{person{Born: in(5*3600 + 45*60), Cached: berlin}, ""},
	} {
		b, err := JSON(nil, &c.value)
		if err != nil {
			t.Fatal(err)
		}
		err = VerifyJSON(&c.value, b)
		if (err != nil) != (c.path != "") || err != nil && !strings.Contains(err.Error(), c.path) {
			t.Errorf("%s: got %v, want an error at %q", b, err, c.path)
		}
	}
}
