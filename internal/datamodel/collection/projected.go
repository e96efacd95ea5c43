package collection

import (
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Each change of an entry may add rows of indexes and feeds to its record. A turn is refused if they are too many,
// whereas a task takes smaller steps.

var errProjectsTooMuch = LimitError("the turn's entries need more than 4 MiB in indexes and feeds: use " +
	"several commands")

func (c Change) entryChange() keeper.EntryChange {
	return keeper.EntryChange{Collection: c.Collection, Key: c.Key, Old: c.Old, Value: c.Value}
}

// project sizes changes, and returns how many of the first fit into a record. One always does. The error is a reason
// to refuse a turn with all of them.
func (s *Store) project(changes []Change) (fit int, refusal error) {
	total := 0
	for i := 0; i < len(changes) && s.Projector != nil; i++ {
		size, err := s.Projector.CheckEntry(changes[i].entryChange())
		if err != nil {
			refusal = LimitError(err.Error())
		}
		changes[i].projected, total = size, total+size
		if i > 0 && total > contract.MaxTurnBytes {
			return i, errProjectsTooMuch
		}
	}
	return len(changes), refusal
}

// TaskState describes the task. c may be nil.
func (c *Catalog) TaskState() keeper.TaskState {
	switch {
	case c.Clearing():
		return keeper.Clearing
	case c.Reverting():
		return keeper.Reverting
	}
	return keeper.NoTask
}
