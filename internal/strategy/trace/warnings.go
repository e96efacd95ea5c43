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
)

func (s *survey) warnings() (all []Warning) {
	if s.options.KeySeparator != "" && 100*s.separated <= s.rows {
		all = append(all, SeparatorUnused)
	}
	if s.rows > 2 && s.distinct.count() >= 0.9*float64(s.rows) {
		all = append(all, UniqueIDs)
	}
	return all
}

func (s *Summary) warningText(w Warning) string {
	if w == SeparatorUnused {
		return fmt.Sprintf("Warning: the key separator %s is in hardly any ID, or in none, so each ID is its own key."+
			"\nCheck the separator and the entity column.", quote(s.KeySeparator))
	}
	return fmt.Sprintf("Warning: nearly every row has its own ID in the column %s. If that numbers the rows or "+
		"requests,\nname the column of the entities, as in entity=customer.",
		quote(s.Columns[roleNames[entityColumn]]))
}
