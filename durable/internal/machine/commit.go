package machine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// undo restores the state after a handler has returned an error, unless the handler cannot have changed it.
func (e *entity) undo(h program.Handler, w *program.Work, out *rows.Output) {
	switch {
	case w.Migrated:
	case w.SameState, len(w.Events) == 0 && (h.ReadOnly || len(e.kind.Events) > 0):
		return
	case len(e.kind.Events) == 0 && e.image.Stored != nil:
		if now, err := e.kind.Encode(e.state); err == nil && bytes.Equal(now, e.image.Known) {
			return
		}
	}
	e.rollBack(out)
}

// rollBack restores the state. Alarms, open work and their backoff stay as they are.
func (e *entity) rollBack(out *rows.Output) {
	if e.recent.replayed != nil { // it may have had the events that are discarded
		e.recent.replayed = nil
	}
	err := e.protect(func() (err error) {
		e.state, err = e.rebuild(nil)
		return err
	})
	if err != nil { // it was read before, so the program's code is not deterministic
		e.setStateErr(err)
		out.Reload = true
	}
}

// rebuild makes a state from the stored one, the events since then, and further events.
func (e *entity) rebuild(more []program.Event) (any, error) {
	s := e.kind.NewState()
	if e.image.Stored != nil {
		var err error
		s, _, err = evolve.ReadAs(e.kind.States.Type, e.image.Stored)
		if err != nil {
			return s, err
		}
	}
	for _, h := range slices.Concat(e.recent.events, more) {
		if err := e.kind.Replay(s, h); err != nil {
			return s, err
		}
	}
	return s, nil
}

// writeChanges adds the rows of a command's changes. If it fails, it has changed nothing.
func (e *entity) writeChanges(w *program.Work, out *rows.Output) error {
	change := stateChange{last: e.meta.LastEvent}
	if !w.Deleted && !w.SameState {
		var err error
		change, err = e.changeOf(w)
		if err != nil {
			return err
		}
	}
	if !w.Deleted {
		if err := e.addEntries(w, &change); err != nil {
			return err
		}
	}
	if err := e.checkRecordSize(w, change, out); err != nil {
		return err
	}
	if w.Deleted {
		e.history.BeforeDelete(e.presentAtDeletion(w), w.Release, e.host.DiskFull, out)
		e.delete(out)
	} else {
		e.writeState(w, change, out)
	}
	e.log.append(w, &e.meta, out)
	if len(w.Alarms) > 0 { // sorting nothing allocates
		for _, name := range slices.Sorted(maps.Keys(w.Alarms)) {
			e.setAlarm(name, w.Alarms[name], out)
		}
	}
	if len(w.Cancels) > 0 {
		e.cancelEffects(w.Cancels, out)
	}
	for _, s := range w.Sends {
		s.Trace = w.Trace
		if s.Settings().LogFrom > 0 {
			s.Options.LogTo = e.meta.LastEvent
		}
		s.Salt = e.salt(out)
		e.ensureExtras().outbox.Enqueue(s, w.Entity.Epoch(), &e.meta, out)
	}
	return nil
}

// The limits of what an entity keeps.
const (
	maxState         = 8 << 20 // bytes of a state
	maxEvent         = 1 << 20 // bytes of an event
	minSnapshotBytes = 16 << 10
)

// snapshotDue reports whether an event-sourced kind writes its state after events of so many bytes: once they are
// larger than both the state and minSnapshotBytes. A state near its limit is written earlier, or it could exceed the
// limit unnoticed.
func (e *entity) snapshotDue(events int) bool {
	size := len(e.image.Stored)
	return events > max(minSnapshotBytes, min(size, maxState-size))
}

// stateChange is what a command does to the stored state.
type stateChange struct {
	events   []sharding.Row
	bytes    int    // of those
	last     uint64 // number of the latest event
	snapshot bool   // the stored state includes all events afterwards
	changed  bool   // and differs from the one before
	image    evolve.Image
	entries  []collection.Change
	// postponed is set if a snapshot was due, and would have lost unknown fields.
	postponed bool
}

// changeOf encodes a command's events and, if it is to be written, the state.
func (e *entity) changeOf(w *program.Work) (c stateChange, err error) {
	c.last = e.meta.LastEvent
	if len(w.Events) > 0 && !e.recent.tagged {
		w.Events[0].Schema = e.kind.Schema
	}
	for _, h := range w.Events {
		c.last++
		r := rows.Put(rows.NumberedKey(rows.KeyEvent, c.last), h)
		if len(r.Value) > maxEvent {
			h.Schema = nil // it does not count
			if size := len(rows.Encode(h)); size > maxEvent {
				return c, program.TooLarge(w, fmt.Sprintf("an event %q", h.Name), size, maxEvent)
			}
		}
		c.bytes += len(r.Value)
		c.events = append(c.events, r)
	}
	sourced := len(e.kind.Events) > 0
	if sourced && !w.Direct && !e.snapshotDue(e.recent.bytes+c.bytes) {
		return c, nil
	}
	if !e.recent.noSnapshot {
		e.audit(w)
		before := e.image
		c.changed, err = e.encodeState(w)
		c.image, e.image = e.image, before
		c.snapshot = !sourced || !errors.Is(err, evolve.ErrNewerState)
		if c.snapshot {
			return c, err
		}
		c.postponed = true
	}
	if w.Direct {
		return c, evolve.UnknownFieldsError("the state")
	}
	if c.bytes > 0 && e.recent.bytes+c.bytes > maxState {
		return c, fmt.Errorf("%s/%s has state that this program does not know, so it cannot take a snapshot, and "+
			"keeps at most %d bytes of events without one: %w", w.Entity.Type(), w.Entity.ID(), maxState,
			evolve.ErrNewerState)
	}
	return c, nil
}

// rowOverhead is an upper bound on the bytes of a row besides the id and the program's data.
const rowOverhead = 96

// checkRecordSize checks that the store will accept the record, so that a command that is too large fails like any
// other.
func (e *entity) checkRecordSize(w *program.Work, c stateChange, out *rows.Output) error {
	count := len(out.Rows) + len(c.events) + len(w.Appends) + len(w.Sends) + len(w.Alarms) + e.deltas.Rows + 4
	size := w.Reserve + out.Bytes + c.bytes + program.AppendedBytes(w.Appends) + count*(len(w.Entity.ID())+rowOverhead)
	size += collection.RecordBytes(c.entries, w.Entity.ID()) + e.host.Projector().Reserve()
	if c.changed {
		if err := e.checkIndexes(c.image.Stored); err != nil {
			return err
		}
		size += len(c.image.Stored)
	} else if out.StateIndex > 0 {
		size += len(out.Rows[out.StateIndex-1].Value)
	}
	for _, s := range w.Sends {
		size += len(s.Type) + len(s.ID) + len(s.Effect) + len(s.Payload) + len(s.Then) + s.Settings().Size()
	}
	for name, a := range w.Alarms { // unordered: only counts
		if a != nil {
			size += len(name) + len(a.Payload)
		}
	}
	if size > keeper.MaxRecord {
		return fmt.Errorf("%s/%s stays as it was: too large: one message changes about %d bytes, and at most %d are "+
			"kept: do less with one message", w.Entity.Type(), w.Entity.ID(), size, keeper.MaxRecord)
	}
	return nil
}

func (e *entity) writeState(w *program.Work, c stateChange, out *rows.Output) {
	// Each write trims all that it may, so only another History leaves something to trim beforehand.
	if len(e.kind.Events) > 0 && e.meta.Trimmed < e.trimPoint() {
		e.kind.Warn(w.Entity, e.now, "Options.History was lowered, so each entity's next write deletes older events",
			"history", e.kind.History, "hint", "raise it again to keep those of the other entities")
	}
	for _, r := range c.events {
		out.Write(r)
	}
	if c.changed || len(c.entries) > 0 {
		at := e.present()
		at.Upgrades = c.changed && (w.Upgraded || e.rowDiffers)
		// Upgrades without a name are told apart by their states.
		e.history.BeforeWrite(at, w.Release, c.changed && w.Release == keeper.ByUpgrade, out)
		e.applyEntries(c.entries, out)
		out.NoteTurn(w.Release)
	}
	if c.changed {
		e.image = c.image
		if e.meta.StrictMerge == 0 && bytes.Equal(c.image.Stored, c.image.Known) {
			e.meta.StrictMerge = 1
		}
		value := rows.Versioned(e.kind.States.Version, e.image.Stored)
		out.Write(sharding.Row{Key: []byte{rows.KeyState}, Value: value})
		e.rowDiffers = false
	}
	e.meta.LastEvent = c.last
	if c.snapshot {
		e.meta.Snapshot, e.recent = c.last, &noRecent
	} else {
		for i, h := range w.Events {
			e.ensureRecent().add(h, len(c.events[i].Value), e.kind.Schema)
		}
		if c.postponed {
			e.ensureRecent().noSnapshot = true
		}
	}
	e.meta.Trimmed = max(e.meta.Trimmed, e.trimPoint())
}

// trimPoint returns the latest event that neither loading nor a reader needs.
func (e *entity) trimPoint() uint64 { return min(e.meta.Snapshot, e.log.hidden(e.kind, &e.meta)) }

// delete removes the state, the entries, the events and the alarms. Open Sends and effects were acknowledged and still
// complete, but their answers are discarded. Counters, idempotency records and the rows of senders stay.
func (e *entity) delete(out *rows.Output) {
	if e.image.Stored != nil || e.Unreadable() != nil {
		out.Write(rows.Delete([]byte{rows.KeyState}))
	}
	if e.meta.Trimmed < e.meta.LastEvent || e.outbox.Len() > 0 {
		e.meta.Snapshot, e.meta.Trimmed, e.meta.DeletedWork = e.meta.LastEvent, e.meta.LastEvent, e.meta.LastWork
		out.Write(e.meta.Row()) // it may be the only change
	}
	for _, name := range slices.Sorted(maps.Keys(e.alarms)) {
		e.setAlarm(name, nil, out)
	}
	e.revertEntries(collection.Mark{})
	e.outbox.NoteDeletion()
	e.history.KeepRevision(e.ownRevision())
	e.state, e.image, e.recent, e.rowDiffers = e.kind.NewState(), evolve.Image{}, &noRecent, false
	e.setStateErr(nil)
}

// An event-sourced kind is meant to change its state only through events. So after each command, the state is compared
// with a second copy that has only had the events. Once a command has been seen to change the state directly, each of
// its runs writes a snapshot.

const (
	// checkedBytes bounds the average cost of that: a state of n times this size is compared after every nth run.
	checkedBytes = 64 << 10
	// alwaysChecked is the number of a command's first runs in a process that are checked at any size.
	alwaysChecked = 16
)

// changesDirectly reports whether a command that has just run needs a snapshot.
func (e *entity) changesDirectly(d *program.DirectChanges, name string, w *program.Work) bool {
	if e.host.Audits() || d == nil || len(e.kind.Events) == 0 || w.Deleted {
		return false // durabletest checks every run, and fails
	}
	if d.Seen.Load() {
		return true
	}
	run, every := d.Runs.Add(1), uint64(1+len(e.image.Stored)/checkedBytes)
	if run > alwaysChecked && run%every != 0 || e.matchesEvents(w.Events) {
		return false
	}
	if !d.Seen.Swap(true) {
		w.Entity.Logger().Warn("a command of an event-sourced kind changes the state without an event, so each of "+
			"its runs now writes the whole state", "command", name, "hint", "make the change in durable.Apply")
	}
	return true
}

// matchesEvents reports whether the state is what the stored events and those of a command make of the snapshot.
func (e *entity) matchesEvents(events []program.Event) bool {
	r := e.ensureRecent()
	replayed, known := r.replayed, r.replayedEvents
	r.replayed = nil
	var err error
	if replayed == nil || known > len(r.events) {
		replayed, err = e.rebuild(events)
	} else {
		for _, h := range slices.Concat(r.events[known:], events) {
			err = cmp.Or(err, e.kind.Replay(replayed, h))
		}
	}
	if err != nil {
		return true
	}
	r.replayed, r.replayedEvents = replayed, len(r.events)+len(events)
	return reflect.DeepEqual(e.state, replayed) || e.hasState(replayed) // the first is faster, and stricter
}
