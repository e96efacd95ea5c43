package trace

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// Compact dates, such as 20260131 or 202601310930, are also valid numbers of seconds or milliseconds. A counter passes
// through such values now and then, so they are dates only in a file where at least half of the times look like that.

const (
	compactDay    = "20060102"
	compactClock  = "150405"
	compactSecond = "20060102150405"
)

var (
	compactLayouts = []string{compactDay, "2006010215", "200601021504", compactSecond}
	// doubtfulLayouts do not show the order of their parts. None has ten digits, as Unix times have.
	doubtfulLayouts = []string{"02012006", "01022006", "020120061504", "010220061504", "02012006150405",
		"01022006150405", "060102150405"}
	// shortLayouts are too much like seconds to be suspected outside a column of dates.
	shortLayouts = []string{"060102", "020106", "010206", "200601"}
)

// parseDigits parses digits with the first layout that gives a date in this century.
func parseDigits(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if len(layout) != len(text) || !isDigits(text) {
			continue
		}
		if t, err := time.Parse(layout, text); err == nil && t.Year()/100 == 20 {
			return t, true
		}
	}
	return time.Time{}, false
}

// parseCompact reports whether a time looks like a compact date, and whether the order of its parts is unknown.
func (h *header) parseCompact(text string) (t time.Time, compact, doubtful bool) {
	if h.unit != 0 {
		return t, false, false
	}
	if n := len(compactSecond); len(text) > n && isDigits(text[n+1:]) &&
		(strings.ContainsAny(text[n:n+1], ".,") || len(text) == n+len("000")) {
		text = text[:n] // without the fraction of a second
	}
	if t, compact = parseDigits(text, compactLayouts...); compact {
		return t, true, false
	}
	_, doubtful = parseDigits(text, doubtfulLayouts...)
	if !doubtful && len(text) == len(shortLayouts[0]) &&
		slices.Contains(usualNames[dateColumn], normal(h.names[h.at[timeColumn]])) {
		_, doubtful = parseDigits(text, shortLayouts...)
	}
	return t, doubtful, doubtful
}

// compactTime reads a time if it is a compact date in a file of those.
func (f *file) compactTime(text string) (second int64, ok bool, err error) {
	t, compact, doubtful := f.header.parseCompact(text)
	if !compact {
		return 0, false, nil
	}
	if s := f.findStyle(); 2*s.compactTimes < s.times {
		return 0, false, nil
	}
	if doubtful {
		return 0, true, errors.New("may be a number, or a date in an unknown order: write dates as 2026-01-31, or " +
			"give the column a unit, as in time_s")
	}
	return t.Unix(), true, nil
}
