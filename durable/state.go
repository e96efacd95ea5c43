package durable

import (
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
)

// This file describes the stored state, for turns and for the operator.

// present describes the entity to its history.
func (e *entity) present() present {
	return present{
		now: e.meta.Now, retention: e.retention(), active: e.host.Supports(keeper.DataOps),
		version: e.kind.states.version, state: e.kept.all, differs: e.rowDiffers,
		entries: e.collections.catalog.Mark(),
	}
}

// retention returns how long replaced states are kept. The history of a kind with events is its events.
func (e *entity) retention() time.Duration {
	if len(e.kind.events) > 0 {
		return 0
	}
	return e.host.History()
}

func (e *entity) hasStateRow() bool { return e.kept.all != nil || e.rowDiffers }

// noteRow receives the state's row, which was just read or is being written as it is.
func (e *entity) noteRow(row []byte) {
	e.rowDiffers = e.stateErr != nil || !e.kind.isPresentVersion(row)
	e.history.noteRow(e.present(), row)
}

// stateRow returns the value of the state's row, or nil if there is none.
func (e *entity) stateRow() ([]byte, error) {
	switch {
	case e.rowDiffers:
		return e.readStateRow()
	case e.kept.all == nil:
		return nil, nil
	}
	return versioned(e.kind.states.version, e.kept.all), nil
}

// highestRevision returns the highest keeper.Revision that a caller may hold, or 0.
func (e *entity) highestRevision() keeper.Revision {
	return max(e.ownRevision(), keeper.RevisionAt(e.host.LostAt()))
}

// ownRevision is highestRevision without the writes that the type has lost.
func (e *entity) ownRevision() keeper.Revision {
	highest := e.history.current().revision
	if s, ok := e.state.(keeper.Revised); ok {
		highest = max(highest, *s.Revision())
		if e.stateErr != nil { // its revision is unknown
			highest = max(highest, keeper.RevisionAt(uint64(max(millis(e.meta.Now), 0))))
		}
	}
	return highest
}
