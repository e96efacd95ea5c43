package trace

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// The roles of columns.
const (
	timeColumn = iota
	dateColumn // only beside a time column
	entityColumn
	shardColumn
	countColumn
	bytesColumn
	roles
)

var roleNames = [roles]string{"time", "date", "entity", "shard", "count", "bytes"}

// usualNames are the names of each role as normal gives them, the most specific first.
var usualNames = [roles][]string{
	timeColumn:   {"timestamp", "time", "datetime", "ts", "epoch", "unixtime", "seconds", "second"},
	dateColumn:   {"date", "day"},
	entityColumn: {"entity", "entityid", "key", "id"},
	shardColumn:  {"shard", "shardid"},
	countColumn:  countNames(),
	bytesColumn:  {"bytes", "statebytes", "sizebytes", "size"},
}

// timeUnits may follow the name of a time column. Each has its seconds, or 0 if it says nothing about numbers.
var timeUnits = map[string]float64{"utc": 0, "s": 1, "sec": 1, "seconds": 1, "ms": 1e-3, "millis": 1e-3, "us": 1e-6,
	"µs": 1e-6, "ns": 1e-9, "min": 60, "minutes": 60, "hours": 3600, "days": day}

// header says where the columns are.
type header struct {
	line      int
	delimiter rune
	names     []string
	at        [roles]int // -1 for a role without a column
	metrics   []int      // the columns of Options.Metrics
	times     []int      // the columns that may be the time by their names, the most likely first
	unit      float64    // seconds, of times that are numbers; 0 if their size has to tell
	// mayBeSerial is set once a time has been a number without a unit.
	mayBeSerial bool
}

// normal reduces a name to its letters and digits, in lower case.
func normal(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// splitUnit returns a column's normal name without a unit of time, and that unit.
func splitUnit(name string) (base string, unit float64) {
	base = normal(name)
	words := strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) })
	if len(words) > 1 {
		last := normal(words[len(words)-1])
		if unit, ok := timeUnits[last]; ok {
			return strings.TrimSuffix(base, last), unit
		}
	}
	switch {
	case strings.HasPrefix(base, "second"):
		unit = 1
	case base == "milliseconds":
		unit = 1e-3
	case base == "hour":
		unit = 3600
	}
	return base, unit
}

func checkColumns(names map[string]string) error {
	for _, role := range slices.Sorted(maps.Keys(names)) {
		if !slices.Contains(roleNames[:], role) {
			return fmt.Errorf("there is no column role %q: want one of %s", role, strings.Join(roleNames[:], ", "))
		}
	}
	return nil
}

func newReader(r io.Reader, delimiter rune) *csv.Reader {
	c := csv.NewReader(r)
	c.Comma, c.FieldsPerRecord, c.ReuseRecord = delimiter, -1, true
	c.TrimLeadingSpace = delimiter != '\t' // it would swallow empty fields
	return c
}

// findHeader returns the first line of a file's beginning that names a time and an entity or a shard, and the offset
// after it. Titles and comments may come before it.
func findHeader(start []byte, given map[string]string) (h header, offset int, err error) {
	var closest header
	number := 0
	for line := range bytes.Lines(start) {
		number, offset = number+1, offset+len(line)
		for _, delimiter := range ",;\t|" {
			names, err := newReader(bytes.NewReader(line), delimiter).Read()
			if err != nil {
				continue
			}
			h = header{line: number, delimiter: delimiter, names: names}
			twice := h.assign(given)
			if h.missing(given) == "" && twice != "" {
				return h, 0, errorAt(number, "two columns have the name %s: rename one", quote(twice))
			} else if h.missing(given) == "" {
				return h, offset, nil
			}
			if closest.line == 0 || cmpHeaders(&h, &closest) > 0 {
				closest = h
			}
		}
	}
	if closest.line == 0 {
		return h, 0, errorAt(0, "the file has no header, such as time,entity")
	}
	return h, 0, errorAt(closest.line, "%s has no column for %s: begin the file with a header such as "+
		"time,entity,count,bytes, or name its columns, as in time=when,entity=user",
		quote(strings.Join(closest.names, string(closest.delimiter))), closest.missing(given))
}

// cmpHeaders orders lines by how much they look like a header.
func cmpHeaders(a, b *header) int {
	if n := len(a.used()) - len(b.used()); n != 0 {
		return n
	}
	return min(len(a.names), 2) - min(len(b.names), 2)
}

// assign finds the column of each role. It returns a name that it needs and that two columns have, or "".
func (h *header) assign(given map[string]string) (twice string) {
	normals := make([]string, len(h.names))
	for role := range roles {
		wanted := usualNames[role]
		name, named := given[roleNames[role]]
		h.at[role] = -1
		if named && name == "" {
			continue
		}
		if named {
			wanted = []string{normal(name)}
		}
		for i, text := range h.names {
			if normals[i] = normal(text); role == timeColumn && !named {
				normals[i], _ = splitUnit(text)
			}
			for _, other := range given {
				if !named && normal(other) == normal(text) {
					normals[i] = "" // it has another role
				}
			}
		}
		for _, name := range wanted {
			for i := range normals {
				switch first := h.at[role]; {
				case normals[i] != name:
					continue
				case first < 0:
					h.at[role] = i
				case normal(h.names[first]) == normal(h.names[i]):
					twice = h.names[first]
				}
				if role == timeColumn {
					h.times = append(h.times, i)
				}
			}
		}
	}
	if h.at[timeColumn] < 0 && given["time"] == "" {
		h.at[timeColumn], h.at[dateColumn] = h.at[dateColumn], -1
		h.times = []int{h.at[timeColumn]}
	}
	// IDs can be mapped to any number of shards, so they come first. But a plain "id" may well number the rows.
	if e := h.at[entityColumn]; e >= 0 && h.at[shardColumn] >= 0 {
		if given["entity"] == "" && (given["shard"] != "" || normal(h.names[e]) == "id") {
			h.at[entityColumn] = -1
		} else {
			h.at[shardColumn] = -1
		}
	}
	return twice
}

// missing describes a column that is needed and not there, or returns "".
func (h *header) missing(given map[string]string) string {
	for role, name := range roleNames {
		if given[name] != "" && h.at[role] < 0 && (role != shardColumn || given["entity"] == "") {
			return name + "=" + given[name]
		}
	}
	switch {
	case h.at[timeColumn] < 0:
		return "the time"
	case h.at[entityColumn] < 0 && h.at[shardColumn] < 0:
		return "the entity or the shard"
	}
	return ""
}

// used returns the names of the columns by role.
func (h *header) used() map[string]string {
	names := map[string]string{}
	for role, i := range h.at {
		if i >= 0 {
			names[roleNames[role]] = strings.TrimSpace(h.names[i])
		}
	}
	return names
}

// skips reports whether a record is blank, a comment, or the header again, as in files that were concatenated.
func (h *header) skips(record []string) bool {
	if len(record) < len(h.names) && strings.HasPrefix(record[0], "#") ||
		!slices.ContainsFunc(record, func(field string) bool { return strings.TrimSpace(field) != "" }) {
		return true
	}
	return slices.EqualFunc(record, h.names, func(a, b string) bool { return strings.TrimPrefix(a, "\ufeff") == b })
}
