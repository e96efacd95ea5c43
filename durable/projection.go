package durable

import (
	"bytes"
	"errors"

	"github.com/droverhq/drover/internal/data/keeper"
)

// This file tells the host's indexes and feeds what a record changes.

// baseline is what an entity had stored before a call of Handle.
type baseline struct {
	state   []byte
	unknown bool // the row may have another state
	corrupt bool // the row could not be decoded, and is not of a newer version
	isNew   bool
	task    keeper.TaskState
	event   uint64

	deltaBase []byte // the state from which the record may write a delta; nil: it writes the state whole
}

func (e *entity) baseline() baseline {
	corrupt := e.stateErr != nil && !errors.Is(e.stateErr, errNewerVersion)
	b := baseline{
		state: e.kept.all, unknown: e.rowDiffers, corrupt: corrupt, isNew: e.isNew(),
		task: e.collections.catalog.TaskState(), event: e.meta.Event,
	}
	if e.damage.has(rowCatalog) {
		b.task = keeper.Reverting // it is unknown, and the deletion that follows leads to any but this
	}
	return b
}

// reportChanges precedes shrinkState. A timer may write the state's row without changing it.
func (e *entity) reportChanges(was *baseline, isTimer bool, out *output) {
	if len(out.Rows) == 0 {
		return
	}
	c := keeper.Changes{
		Logged: e.meta.Event != was.event, Entries: out.entries, OldCorrupt: was.corrupt,
		OldTask: was.task, Task: e.collections.catalog.TaskState(),
	}
	switch {
	case len(e.kind.events) > 0:
		c.StateChanged = c.Logged || out.stateAt > 0 || e.isNew() != was.isNew
	case out.stateAt > 0:
		c.OldState, c.OldUnknown, c.State = was.state, was.unknown, keeper.StateIn(out.Rows[out.stateAt-1].Value)
		c.StateChanged = !isTimer || was.unknown || !bytes.Equal(c.State, was.state)
	}
	e.host.Projector().Changed(c)
}

// checkIndexes refuses a state that an index cannot hold.
func (e *entity) checkIndexes(state []byte) error {
	if err := e.host.Projector().CheckState(e.kept.all, state); err != nil {
		return &refusalError{Code: "too-large", Text: err.Error()}
	}
	return nil
}
