package durable

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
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
}

func (e *entity) baseline() baseline {
	corrupt := e.stateErr != nil && !errors.Is(e.stateErr, errNewerVersion)
	b := baseline{e.kept.all, e.rowDiffers, corrupt, e.isNew(), e.collections.catalog.TaskState(), e.meta.Event}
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
		return &Error{Code: "too-large", Text: err.Error()}
	}
	return nil
}

// indexesAccept predicts checkIndexes for the decision of a service.
func (e *entity) indexesAccept(d *decision) bool {
	if d.state.JSON == nil || e.host.Projector().Reserve() == 0 {
		return true
	}
	state, err := encodeValue(&d.state, codec.Stored)
	return err == nil && e.checkIndexes(state) == nil
}

var _ keeper.Source = (*entity)(nil)

// Capabilities implements keeper.Source, as do the following methods.
func (e *entity) Capabilities() (effects []string, hasEvents bool) {
	return slices.Sorted(maps.Keys(e.kind.effects)), len(e.kind.events) > 0
}

func (e *entity) IndexedJSON(state []byte) []byte {
	if state == nil || len(e.kind.events) > 0 {
		return nil
	}
	if !e.kind.service {
		text, _ := codec.ToIndexedJSON(state)
		return text
	}
	var s keeper.ServiceState
	if rowDecoding.Unmarshal(state, &s) != nil {
		return nil
	}
	return s.JSON
}

func (e *entity) RunEffect(ctx context.Context, log *slog.Logger, name string, message []byte, key string) error {
	request := &contract.Request{Name: name, Message: message, Key: key, Attempt: 1}
	answer, err := (&served{kind: e.kind}).Effect(ctx, log, request)
	if answer.Refused != nil {
		return (*Error)(answer.Refused)
	}
	return err
}
