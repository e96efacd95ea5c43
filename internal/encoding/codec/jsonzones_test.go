package codec

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

type unixTime struct{ time.Time }

func (u unixTime) MarshalJSON() ([]byte, error) { return strconv.AppendInt(nil, u.Unix(), 10), nil }

// JSON writes a zone's offset in minutes, so a time in a zone with seconds would read back as another instant.
func TestCheckZonesRefusesShiftedTimes(t *testing.T) {
	type person struct {
		Born   time.Time
		Visits map[string][]*time.Time
		ByDay  map[time.Time]int
		Cached time.Time `json:"-"`
		Died   time.Time `json:",omitzero"`
		Other  any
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
		{person{Other: struct{ time.Time }{berlin}}, ".Other"},
		{person{Other: &struct{ *time.Time }{&berlin}}, ".Other"},
		{person{Born: in(3600), Died: time.Time{}.In(berlin.Location())}, ""},
		{person{Born: time.Time{}.In(berlin.Location())}, ".Born"},
		{person{Born: time.Time{}.In(accra.Location())}, ".Born"},
		{person{Born: time.Date(0, 1, 1, 9, 0, 0, 0, berlin.Location())}, ""}, // a time of day
		{person{Born: berlin.UTC()}, ""},
		{person{Born: in(3600), Other: unixTime{berlin}}, ""},
		{person{Born: in(5*3600 + 45*60), Cached: berlin}, ""},
	} {
		b, err := JSON(nil, &c.value)
		if err != nil {
			t.Fatal(err)
		}
		err = CheckZones(&c.value, b)
		if (err != nil) != (c.path != "") || err != nil && !strings.Contains(err.Error(), c.path) {
			t.Errorf("%s: got %v, want an error at %q", b, err, c.path)
		}
	}
}

// JSON ignores the embedded pointer, so it does not report this cycle.
func TestCheckZonesEndsOnACycle(t *testing.T) {
	type Scope struct {
		*Scope
		Children []*Scope
		At       time.Time
	}
	root := &Scope{At: time.Unix(0, 0).In(time.FixedZone("", 3600))}
	root.Children = []*Scope{{Scope: root}, {Scope: root}}
	b, err := JSON(nil, &root)
	if err == nil {
		err = CheckZones(&root, b)
	}
	if err != nil {
		t.Fatal(err)
	}
}
