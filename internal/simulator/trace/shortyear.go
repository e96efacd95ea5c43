package trace

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"time"
)

// A date such as 26/03/02 may have its year at either end. The right order gives the file the shorter span, because
// the wrong one turns days into years.

// shortDate matches a date whose year has two digits.
var shortDate = regexp.MustCompile(`^(\d\d?)[./-](\d\d?|[A-Za-z]{3})[./-](\d\d)([ ,T:].*)?$`)

// dateRange has the earliest and the latest of some dates, as they are read in one order.
type dateRange struct {
	first, last time.Time
	invalid     bool // some date does not exist in this order
}

func (r *dateRange) add(year, month, date string) {
	text := fmt.Sprintf("20%s-%s-%s", year, month, date)
	t, err := time.Parse("2006-1-2", text)
	if err != nil {
		t, err = time.Parse("2006-Jan-2", text)
	}
	r.invalid = r.invalid || err != nil
	if r.first.IsZero() || t.Before(r.first) {
		r.first = t
	}
	if t.After(r.last) {
		r.last = t
	}
}

// days returns the span, which is infinite if no trace can have these dates.
func (r *dateRange) days() float64 {
	if days := r.last.Sub(r.first).Seconds() / day; !r.invalid && days <= maxDays {
		return days
	}
	return math.Inf(1)
}

// shortDates has the dates of a file in each order.
type shortDates struct {
	yearFirst, dayFirst, monthFirst dateRange
	last                            [3]string
}

func (s *shortDates) note(text string) {
	if m := shortDate.FindStringSubmatch(text); m != nil && [3]string(m[1:4]) != s.last {
		s.last = [3]string(m[1:4])
		s.yearFirst.add(m[1], m[2], m[3])
		s.dayFirst.add(m[3], m[2], m[1])
		s.monthFirst.add(m[3], m[1], m[2])
	}
}

// expandYear returns a date that begins with a year of two digits with all four. Other texts stay as they are.
func (f *file) expandYear(text string) (string, error) {
	m := shortDate.FindStringSubmatch(text)
	if m == nil {
		return text, nil
	}
	s := &f.findStyle().shortDates
	switch yearLast := min(s.dayFirst.days(), s.monthFirst.days()); {
	case s.yearFirst.days() >= yearLast:
		return text, nil
	case yearLast <= maxDays:
		return "", errors.New("may begin or end with the year: write dates as 2026-01-31")
	}
	return "20" + m[1] + "-" + m[2] + "-" + m[3] + m[4], nil
}

func fullYear(year string) string {
	if len(year) == 2 {
		return "20" + year
	}
	return year
}
