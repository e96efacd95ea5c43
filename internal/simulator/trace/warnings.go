package trace

import "fmt"

// Warning names a sign that a trace was not read as its user meant.
type Warning string

// The warnings.
const (
	// SeparatorUnused means that at most 1% of the rows have the key separator in their ID.
	SeparatorUnused Warning = "separator-unused"
	// UniqueIDs means that there are at least 90% as many keys as rows, as in a column that numbers the rows.
	UniqueIDs Warning = "unique-ids"
	// CountUnused means that each row counts as one message, although a column may have counts.
	CountUnused Warning = "count-unused"
	// TimeUnused means that the time lacks a date or a time of day, and another column looks more like it.
	TimeUnused Warning = "time-unused"
)

// warn adds the warnings about a file that has had its first pass.
func (s *Summary) warn(seen *survey, f *file) {
	if s.KeySeparator != "" && 100*seen.separated <= seen.rows {
		s.Warnings = append(s.Warnings, SeparatorUnused)
	}
	if seen.rows > 2 && seen.distinct.count() >= 0.9*float64(seen.rows) {
		s.Warnings = append(s.Warnings, UniqueIDs)
	}
	s.warnOfColumn(CountUnused, f.unusedCount(seen.series.period() > 0 && !seen.series.repeats()))
	s.warnOfColumn(TimeUnused, f.unusedTime)
}

// warnOfColumn adds a warning about a column, unless its name is empty.
func (s *Summary) warnOfColumn(w Warning, name string) {
	if name == "" {
		return
	}
	if s.UnusedColumns == nil {
		s.UnusedColumns = map[Warning]string{}
	}
	s.Warnings, s.UnusedColumns[w] = append(s.Warnings, w), name
}

func (s *Summary) warningText(w Warning) string {
	switch column := quote(s.UnusedColumns[w]); w {
	case SeparatorUnused:
		return fmt.Sprintf("Warning: the key separator %s is in hardly any ID, or in none, so each ID is its own key."+
			"\nCheck the separator and the entity column.", quote(s.KeySeparator))
	case CountUnused:
		return fmt.Sprintf("Warning: the column %s is not used. If it counts messages, name it, as in count=%[1]s."+
			"\nIf no column does, say so with count=.", column)
	case TimeUnused:
		return fmt.Sprintf("Warning: the column %s is not used, but looks more like the time than %s.\nName the "+
			"right one, as in time=%[1]s.", column, quote(s.Columns[roleNames[timeColumn]]))
	}
	return fmt.Sprintf("Warning: nearly every row has its own ID in the column %s. If that numbers the rows or "+
		"requests,\nname the column of the entities, as in entity=customer.",
		quote(s.Columns[roleNames[entityColumn]]))
}
