package machine

import (
	"bytes"
	"reflect"
	"time"

	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file has the checks that only package durabletest runs.

// audit checks, before a kind with events writes its state, that the events explain that state.
func (e *entity) audit(w *program.Work) {
	if len(e.kind.Events) == 0 || !e.host.Audits() {
		return
	}
	if replayed, err := e.rebuild(w.Events); err == nil && !e.hasState(replayed) {
		e.host.Unsaved()
	}
}

func (e *entity) hasState(other any) bool {
	mine, _ := e.kind.Encode(e.state)
	its, _ := e.kind.Encode(other)
	return bytes.Equal(mine, its)
}

// Stored reads the state back from the rows, and reports whether it equals the one in memory.
func (e *entity) Stored() (same bool, err error) {
	if e.Unreadable() != nil {
		return true, nil
	}
	back := newEntity(e.kind, e.host, e.kind.NewState())
	for _, key := range [][]byte{{rows.KeyMeta}, {rows.KeyState}} {
		value, err := keeper.Lookup(e.host.Rows, key)
		if key[0] == rows.KeyState && e.deltas.Rows > 0 {
			value, err = e.readStateRow()
		}
		if err != nil {
			return false, err
		}
		if value != nil {
			back.loadRow(sharding.Row{Key: key, Value: value})
		}
	}
	if err := back.loadEvents(); err != nil {
		return false, err
	}
	return e.hasState(back.state), back.Unreadable()
}

// State returns a copy of the state.
func (e *entity) State() (any, error) {
	if err := e.Unreadable(); err != nil {
		return nil, err
	}
	s, err := e.rebuild(nil)
	return reflect.ValueOf(s).Elem().Interface(), err
}

// Pending reports whether a Send, an effect or an answer is not finished.
func (e *entity) Pending() bool { return e.outbox.Len() > 0 }

// Clearing reports whether the entries of a deleted entity are still being removed.
func (e *entity) Clearing() bool { return e.collections.catalog.Clearing() && e.damage == nil }

// NextAlarm returns the time of the earliest alarm, or the zero time.
func (e *entity) NextAlarm() (next time.Time) {
	for _, a := range e.alarms { // unordered: finds the minimum
		if at := time.Unix(0, a.When); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}
