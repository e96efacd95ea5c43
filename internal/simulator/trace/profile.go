package trace

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
)

// shape is what a value looks like, whatever the name of its column.
type shape int

const (
	otherShape   shape = iota
	numberShape        // a number that is no Unix time
	clockShape         // a time of day
	dayShape           // a date, perhaps at midnight
	instantShape       // a date with a time of day
	shapes
)

const (
	// profiledValues is how many values settle the shape of a column, and profiledMisses how many of otherShape do.
	profiledValues, profiledMisses = 64, 4
	// firstUnix and lastUnix are the years 2000 and 2100.
	firstUnix, lastUnix = 946684800, 4102444800
	// lastPlaceholderYear bounds the dates that spreadsheets and databases put before a mere time of day.
	lastPlaceholderYear = 1970
)

// profile describes the first values of a column. It skips those that repeat the row before.
type profile struct {
	values      int
	counts      [shapes]int
	numbers     int // the values that are numbers, including Unix times and compact dates
	sixDigits   int // the values such as 093000
	first, last string

	lastNumber   float64
	rises, falls bool // from one number to the next
}

// shape returns that of most values. Dates are instants if any of them is.
func (p *profile) shape() shape {
	counts := p.counts
	if counts[instantShape] > 0 {
		counts[instantShape], counts[dayShape] = counts[instantShape]+counts[dayShape], 0
	}
	return shape(slices.Index(counts[:], slices.Max(counts[:])))
}

func (p *profile) hasDates() bool  { return p.shape() >= dayShape }
func (p *profile) isNumeric() bool { return 2*p.numbers > p.values }
func (p *profile) varies() bool    { return p.values > 1 }

func (p *profile) settled() bool {
	return p.values >= profiledValues || p.values >= profiledMisses && p.shape() == otherShape
}

func (p *profile) add(text string, unit float64) {
	if text == "" || text == p.last {
		return
	}
	p.last = strings.Clone(text)
	if p.values == 0 {
		p.first = p.last
	}
	p.values++
	x, err := parseNumber(text, func() (bool, error) { return false, nil })
	if err != nil {
		p.counts[shapeOfText(text)]++
		return
	}
	if p.numbers > 0 {
		p.rises, p.falls = p.rises || x > p.lastNumber, p.falls || x < p.lastNumber
	}
	p.numbers, p.lastNumber = p.numbers+1, x
	p.counts[shapeOfNumber(text, x, unit)]++
	if len(text) == len(compactClock) && isDigits(text) {
		p.sixDigits++
	}
}

func shapeOfNumber(text string, x, unit float64) shape {
	if t, compact := parseDigits(text[:min(len(text), len(compactSecond))], compactLayouts...); compact && unit == 0 {
		return shapeOfSecond(t.Unix())
	}
	first, last := float64(firstUnix), float64(lastUnix)
	if unit == day {
		first, last = firstSerial*day, lastSerial*day
	}
	if x = toSeconds(x, unit); x >= first && x < last {
		return shapeOfSecond(int64(x))
	}
	return numberShape
}

// shapeOfText leaves the order of day and month open, because that does not change the shape.
func shapeOfText(text string) shape {
	if m := numericDate.FindStringSubmatch(text); m != nil {
		text = fullYear(m[4]) + "-1-1" + m[5]
	} else if colon := strings.IndexByte(text, ':'); colon == 1 || colon == 2 {
		text = "1970-1-1 " + text // only the layouts with a date have zones
	}
	t, l, ok := parseLayouts(text, layouts())
	_, offset := t.Zone()
	switch {
	case !ok:
		return otherShape
	case l.kind == clockTime || t.Year() <= lastPlaceholderYear:
		return clockShape
	}
	return shapeOfSecond(t.Unix() + int64(offset))
}

func shapeOfSecond(second int64) shape {
	if second%day == 0 {
		return dayShape
	}
	return instantShape
}

var isoDate = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)

// disagrees reports whether two columns begin with dates that are too far apart for a zone to explain it.
func (p *profile) disagrees(other *profile) bool {
	a, errA := time.Parse(time.DateOnly, isoDate.FindString(p.first))
	b, errB := time.Parse(time.DateOnly, isoDate.FindString(other.first))
	return errA == nil && errB == nil && a.Sub(b).Abs() > day*time.Second
}

var errProfiled = errors.New("all columns are settled")

// profileColumns describes some columns, by their positions. A column that hardly changes takes a whole pass.
func (f *file) profileColumns(columns []int) map[int]*profile {
	profiles, units := map[int]*profile{}, map[int]float64{}
	for _, i := range columns {
		profiles[i] = &profile{}
		_, units[i] = splitUnit(f.header.names[i])
	}
	open := slices.Clone(columns)
	// A row that cannot be read ends the evidence. The first pass reports it.
	_ = f.rawRecords(func(_ int, record []string) error {
		open = slices.DeleteFunc(open, func(i int) bool {
			if i < len(record) {
				profiles[i].add(strings.TrimSpace(record[i]), units[i])
			}
			return profiles[i].settled()
		})
		if len(open) == 0 {
			return errProfiled
		}
		return nil
	})
	return profiles
}
