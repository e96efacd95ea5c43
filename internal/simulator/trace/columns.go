package trace

import (
	"cmp"
	"slices"
	"strings"
)

// Names alone do not say which column has the time: "time" is as often a duration, and "date" a whole timestamp. So
// the values decide among the columns with such names. If they leave a doubt, the user has to name the columns.

// clockNames are those of numbers that are the time of day, or a part of it.
var clockNames = []string{"hour", "hours", "hr", "hh", "minute", "minutes", "hhmm", "hhmmss", "tod", "clock"}

func suggestsClock(name string) bool {
	base, _ := splitUnit(name)
	return slices.Contains(clockNames, base) || strings.HasSuffix(base, "ofday")
}

// chooseTime settles the columns of the time and the date.
func (f *file) chooseTime() error {
	h := &f.header
	times := slices.Clone(h.times)
	date := h.at[dateColumn]
	profiled := times
	if date >= 0 {
		profiled = append(slices.Clone(times), date)
	}
	p := f.profileColumns(profiled)
	with := func(s shape) int { return slices.IndexFunc(times, func(i int) bool { return p[i].shape() == s }) }
	if k := with(dayShape); k >= 0 && len(times) > 1 && date < 0 && !f.isNamed(dateColumn) {
		date = times[k]
		times = slices.Delete(times, k, k+1)
	}
	at := times[0]
	switch instant, clock := with(instantShape), with(clockShape); {
	case instant >= 0:
		at = times[instant]
	case clock >= 0:
		at = times[clock]
	case date >= 0 && p[date].shape() == instantShape && !f.isNamed(timeColumn) && !f.isNamed(dateColumn):
		at, date = date, -1
	case len(times) > 1:
		return errorAt(h.line, "the columns %s and %s may both be the time, and neither has a date and a time of "+
			"day: name the right one, as in time=%s", h.quoted(at), h.quoted(times[1]), h.name(at))
	}
	h.at[timeColumn], h.at[dateColumn] = at, date
	_, h.unit = splitUnit(h.names[at])
	if date >= 0 {
		if err := f.chooseDate(p[at], p[date]); err != nil {
			return err
		}
	}
	if f.isNamed(timeColumn) || f.isNamed(dateColumn) || h.at[dateColumn] >= 0 || p[at].shape() == instantShape {
		return nil
	}
	return f.checkUnusedTimes(p[at], date)
}

// chooseDate keeps the column of the date if the time is one of the day, and drops it if the time needs none.
func (f *file) chooseDate(time, date *profile) error {
	h := &f.header
	at, dateAt, named := h.at[timeColumn], h.at[dateColumn], f.isNamed(dateColumn)
	switch s := time.shape(); {
	case s == otherShape, s == clockShape, s == instantShape && named && !time.isNumeric():
	case s == instantShape && time.disagrees(date):
		return errorAt(h.line, "the columns %s and %s have different dates: name date=%s to take the date from that "+
			"column, or date= to ignore it", h.quoted(at), h.quoted(dateAt), h.name(dateAt))
	case time.hasDates():
		h.at[dateColumn] = -1
	case h.unit == 0 && time.sixDigits > 0, h.unit != 0 && named:
	case !date.varies() && (h.unit >= 1 || f.isNamed(timeColumn)):
		h.at[dateColumn] = -1
	case h.unit != 0:
		return errorAt(h.line, "the numbers in the column %s may be a time of day or not: name date=%s if they "+
			"count from midnight, date= if they count from the start, or time=%[2]s if they are durations",
			h.quoted(at), h.name(dateAt))
	default:
		return errorAt(h.line, "beside %s, numbers such as %s in the column %s may be a time of day or not: write "+
			"them as 09:30:00, or name date= to ignore the date, or time=%s to ignore the numbers", h.quoted(dateAt),
			quote(time.first), h.quoted(at), h.name(dateAt))
	}
	return nil
}

// checkUnusedTimes refuses a time that lacks the date or the time of day if a column with an unknown name has that.
// A large number may be an ID as well as a Unix time, so it only causes a warning. So do ascending numbers beside
// unordered times, which may be durations.
func (f *file) checkUnusedTimes(time *profile, droppedDate int) error {
	h := &f.header
	at := h.at[timeColumn]
	unused := slices.DeleteFunc(h.unused(), func(i int) bool { return i == droppedDate })
	profiles := f.profileColumns(unused)
	for _, i := range unused {
		switch p := profiles[i]; {
		case !p.varies():
		case time.hasDates() && (p.shape() == clockShape || suggestsClock(h.names[i])):
			return errorAt(h.line, "the column %s has only dates, and %s looks like the time of day: name "+
				"time=%s,date=%s to use both, or time=%[4]s to ignore it", h.quoted(at), h.quoted(i), h.name(i),
				h.name(at))
		case time.shape() == numberShape && time.rises && time.falls && p.shape() == numberShape && !p.falls:
			f.unusedTime = cmp.Or(f.unusedTime, h.name(i))
		case !p.hasDates() || time.hasDates() && p.shape() == dayShape:
		case p.isNumeric():
			f.unusedTime = h.name(i)
		case time.shape() == clockShape && p.shape() == dayShape:
			return errorAt(h.line, "the column %s has no dates, but %s has: name date=%s to use both, or date= to "+
				"ignore it", h.quoted(at), h.quoted(i), h.name(i))
		case time.shape() != otherShape:
			return errorAt(h.line, "the column %s looks more like the time than %s: name the right one, as in "+
				"time=%s", h.quoted(i), h.quoted(at), h.name(i))
		}
	}
	return nil
}

// unusedCount returns the name of a column that may have the counts of a trace without any, or "". In a trace of
// samples, any number may. In a log, its name has to suggest it.
func (f *file) unusedCount(samples bool) string {
	h := &f.header
	if h.at[countColumn] >= 0 || f.isNamed(countColumn) {
		return ""
	}
	unused := slices.DeleteFunc(h.unused(), func(i int) bool {
		return slices.Contains(h.times, i) || !samples && !suggestsCount(h.names[i])
	})
	profiles := f.profileColumns(unused)
	for _, i := range unused {
		if profiles[i].shape() == numberShape {
			return h.name(i)
		}
	}
	return ""
}

// isNamed reports whether the user has named the column of a role, or said that there is none.
func (f *file) isNamed(role int) bool {
	_, named := f.names[roleNames[role]]
	return named
}

// columns returns the position of each role, and then of each metric.
func (h *header) columns() []int { return slices.Concat(h.at[:], h.metrics) }

// unused returns the positions of the columns without a role.
func (h *header) unused() (columns []int) {
	for i, name := range h.names {
		if !slices.Contains(h.columns(), i) && normal(name) != "" {
			columns = append(columns, i)
		}
	}
	return columns
}

func (h *header) name(column int) string   { return strings.TrimSpace(h.names[column]) }
func (h *header) quoted(column int) string { return quote(h.name(column)) }
