package trace

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	day = 24 * 60 * 60
	// firstSerial and lastSerial are the years 2000 and 2100 as a spreadsheet counts days.
	firstSerial, lastSerial = 36526, 73051
	// maxSeconds is about the year 5000. A larger number is in a smaller unit.
	maxSeconds = 1e11
)

// timeKind is a form of times. Those of different kinds cannot be compared.
type timeKind string

const (
	numberTime timeKind = "a number"
	digitsTime timeKind = "a date such as 20260131"
	clockTime  timeKind = "a time without a date"
	localTime  timeKind = "a time without a zone"
	zonedTime  timeKind = "a time with a zone"
)

// layout is one of package time, which also accepts a fraction after the seconds. The year comes before a numeric month
// and day.
type layout struct {
	text string
	kind timeKind
}

// kindOf returns the kind of a time that the layout has parsed. Package time reads a zone's name as UTC, so times that
// have no offset can only be compared with those of the same name.
func (l layout) kindOf(t time.Time) timeKind {
	name, _ := t.Zone()
	if strings.Contains(l.text, "MST") && !strings.Contains(l.text, "-0700") && name != "UTC" && name != "GMT" {
		return timeKind("a time in " + name + " without an offset")
	}
	return l.kind
}

var layouts = sync.OnceValue(func() (all []layout) {
	clocks := []string{"15:04:05", "15:04", "3:04:05 PM", "3:04 PM", "3:04:05PM", "3:04PM"}
	zones := []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST", " MST"}
	add := func(text string) {
		all = append(all, layout{text, localTime})
		for _, zone := range zones {
			all = append(all, layout{text + zone, zonedTime})
		}
	}
	for _, date := range []string{"2006-1-2", "2006/1/2", "2006.1.2", "2/Jan/2006", "2-Jan-2006", "2-Jan-06",
		"2006-Jan-2", "2 Jan 2006", "2 January 2006", "Jan 2, 2006", "Jan 2 2006", "January 2, 2006",
		"Mon, 2 Jan 2006"} {
		for _, between := range []string{"T", " ", ", ", ":", " @ "} {
			for _, clock := range clocks {
				add(date + between + clock)
			}
		}
		all = append(all, layout{date, localTime})
	}
	for _, between := range []string{"T", " ", "-", "_"} {
		for _, clock := range []string{"150405", "1504", "15:04:05", "15:04"} {
			add(compactDay + between + clock)
		}
	}
	add(time.ANSIC)
	all = append(all, layout{time.UnixDate, zonedTime})
	for _, clock := range clocks {
		all = append(all, layout{clock, clockTime})
	}
	return all
})

// numericDate matches a date whose year comes last.
var numericDate = regexp.MustCompile(`^(\d\d?)([./-])(\d\d?)[./-](\d{4}|\d\d)([ ,T].*)?$`)

func (s *style) noteDate(text string) {
	s.shortDates.note(text)
	if m := numericDate.FindStringSubmatch(text); m != nil {
		s.dayFirst, s.monthFirst = s.dayFirst || atoi(m[1]) > 12, s.monthFirst || atoi(m[3]) > 12
	}
}

// atoi converts a few digits.
func atoi(digits string) int {
	n, _ := strconv.Atoi(digits) // a pattern has matched them
	return n
}

// timeParser holds what the earlier rows of a pass have shown.
type timeParser struct {
	kind     timeKind
	text     string // of the last row
	second   int64  // likewise
	layouts  []layout
	firstDay string // the first date whose day and month could be either way round
}

var (
	// clockPart matches a time of day and what follows it, without a date before it.
	clockPart = regexp.MustCompile(`(?:^|[ T])(\d\d?:\d\d.*)$`)
	// midnight matches what a spreadsheet or a database appends to a mere date.
	midnight = regexp.MustCompile(`(?i)[ T](0?0:00(:00([.,]0+)?)?|12:00(:00)? ?AM)$`)
)

// timeText returns a row's time, with its date if that has a column of its own.
func (f *file) timeText(fields []string) (string, error) {
	date, text := fields[dateColumn], fields[timeColumn]
	if date == "" {
		return text, nil
	}
	if strings.Contains(date, ":") {
		date = midnight.ReplaceAllString(date, "")
	}
	if colon := strings.IndexByte(text, ':'); colon == 1 || colon == 2 {
		return date + " " + text, nil
	}
	if m := clockPart.FindStringSubmatch(text); m != nil {
		return date + " " + m[1], nil
	}
	if f.header.unit == 0 {
		t, err := time.Parse(compactClock, text)
		if err != nil {
			return "", errors.New("is not a time of day: write it as 09:30:00, or name date= to ignore the date")
		}
		return date + t.Format(" "+time.TimeOnly), nil
	}
	second, err := f.numericTime(text)
	if err == nil && second > day {
		err = errors.New("is more than a day, so it is not a time of day: name date= to ignore the date")
	}
	return date + time.Unix(min(second, day-1), 0).UTC().Format(" "+time.TimeOnly), err
}

// time returns a row's time in whole seconds since some origin.
func (f *file) time(fields []string) (int64, error) {
	p := &f.times
	text, err := f.timeText(fields)
	if err != nil {
		return 0, err
	}
	if text == p.text {
		return p.second, nil
	}
	second, kind, err := f.parseTime(text)
	switch {
	case err != nil:
		return 0, err
	case p.kind != "" && kind != p.kind:
		return 0, fmt.Errorf("is %s, but an earlier row has %s: use one form", kind, p.kind)
	case p.kind == clockTime && max(second-p.second, p.second-second) > day/2:
		return 0, errors.New("is over 12 hours from the row before, perhaps past midnight: add the date")
	}
	p.kind, p.text, p.second = kind, text, second
	return second, nil
}

func (f *file) parseTime(text string) (int64, timeKind, error) {
	if second, ok, err := f.compactTime(text); ok {
		return second, digitsTime, err
	}
	if !strings.ContainsAny(text, ":/-T") && !numericDate.MatchString(text) {
		if second, err := f.numericTime(text); !errors.Is(err, errNumber) {
			return second, numberTime, err
		}
	}
	text, err := f.yearFirst(strings.ReplaceAll(strings.Trim(text, "[]"), "\u202f", " "))
	if err != nil {
		return 0, "", err
	}
	p := &f.times
	t, l, ok := parseLayouts(text, p.layouts)
	if ok {
		return t.Unix(), l.kindOf(t), nil
	}
	t, l, ok = parseLayouts(text, layouts())
	if !ok {
		return 0, "", errors.New("is not a time: want one such as 2026-01-31T09:30:00Z, or seconds")
	}
	p.layouts = append(p.layouts, l)
	return t.Unix(), l.kindOf(t), nil
}

// parseLayouts parses a time with the first layout that fits it.
func parseLayouts(text string, known []layout) (time.Time, layout, bool) {
	// Upper case is for AM, PM, T and Z; names of months match in any case.
	text = strings.ToUpper(strings.ReplaceAll(strings.Trim(text, "[]"), "\u202f", " "))
	for _, l := range known {
		if t, err := time.ParseInLocation(l.text, text, time.UTC); err == nil {
			return t, l, true
		}
	}
	return time.Time{}, layout{}, false
}

// yearFirst rewrites a date whose year comes last. The order of day and month does not matter while all rows have one
// date. Dates with dots begin with the day.
func (f *file) yearFirst(text string) (string, error) {
	if len(text) < 3 || isDigits(text[:3]) {
		return text, nil
	}
	text, err := f.expandYear(text)
	if err != nil {
		return "", err
	}
	m := numericDate.FindStringSubmatch(text)
	if m == nil {
		return text, nil
	}
	date, month, year, rest := m[1], m[3], m[4], m[5]
	if m[2] != "." {
		s, p := f.findStyle(), &f.times
		if s.monthFirst && !s.dayFirst {
			date, month = month, date
		}
		this := fmt.Sprint(atoi(date), atoi(month), atoi(year))
		if p.firstDay == "" {
			p.firstDay = this
		}
		if s.dayFirst == s.monthFirst && this != p.firstDay {
			return "", errors.New("may begin with the day or with the month: write dates as 2026-01-31")
		}
	}
	return fullYear(year) + "-" + month + "-" + date + rest, nil
}

// numericTime reads a time that is a number. Without a unit in the header, its size tells whether it counts seconds, or
// milliseconds, microseconds or nanoseconds since 1970.
func (f *file) numericTime(text string) (int64, error) {
	// Three decimals are milliseconds, unless other numbers show that the separator groups thousands.
	x, err := parseNumber(text, func() (bool, error) {
		if s := f.findStyle(); s.decimalPoint != s.decimalComma {
			return s.decimalComma, nil
		}
		if comma := strings.Contains(text, ","); !comma || f.header.delimiter == ';' {
			return comma, nil
		}
		_, err := f.number(text)
		return false, err
	})
	if err != nil {
		return 0, err
	}
	if e := strings.IndexAny(text, "eE"); e >= 0 && x >= 1e9 && e <= len("1.23456789") {
		return 0, errors.New("has lost digits: export times without an exponent")
	}
	f.header.mayBeSerial = f.header.unit == 0
	x = toSeconds(x, f.header.unit)
	if x >= maxSeconds {
		return 0, errors.New("is too large for a time: check its unit")
	}
	return int64(x), nil
}

// toSeconds converts a number in a unit of so many seconds. If the unit is 0, the size of the number tells it.
func toSeconds(x, unit float64) float64 {
	switch {
	case unit == day:
		return math.Round(x * day) // a spreadsheet's fractions of a day are rounded
	case unit >= 1:
		return x * unit
	case unit > 0:
		return x / math.Round(1/unit)
	}
	for i := 0; i < 3 && x >= maxSeconds; i++ {
		x /= 1000
	}
	return x
}
