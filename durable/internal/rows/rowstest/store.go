// Package rowstest stores rows for tests that have no entity.
package rowstest

import (
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Store is a keeper.Reader in memory.
type Store struct {
	keeper.Table
	keeper.Defaults
}

// Commit stores the rows of a change.
func (s *Store) Commit(change func(*rows.Output)) {
	var out rows.Output
	change(&out)
	for _, r := range out.Rows {
		s.Write(r)
	}
}

// From returns the rows from a key on.
func (s *Store) From(key ...byte) []sharding.Row {
	rows, _ := s.Rows(key, 0)
	return rows
}
