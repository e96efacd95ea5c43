package durabletest

import "github.com/droverhq/drover/sharding"

// Rows counts what an entity keeps.
func (s *System) Rows(t sharding.TypeName, id string) int { return len(s.AllRows(t, id)) }

// AllRows returns the rows of an entity.
func (s *System) AllRows(t sharding.TypeName, id string) []sharding.Row {
	c := s.cell(name{t, id})
	rows, _ := c.Table.Rows(nil, 0)
	aside, _ := c.Table.Rows([]byte{sharding.Aside}, 0)
	return append(rows, aside...)
}

// Write changes a row behind the entity's back, and restarts the system.
func (s *System) Write(t sharding.TypeName, id string, rows ...sharding.Row) {
	for _, r := range rows {
		s.cell(name{t, id}).Write(r)
	}
	s.cell(name{t, id}).open = true
	s.Restart()
}
