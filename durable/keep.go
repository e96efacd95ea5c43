package durable

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file turns a command's changes into rows, or rolls them back.

// undo restores the state after a handler has returned an error, unless the handler cannot have changed it.
func (e *entity) undo(h handler, w *work, out *output) {
	switch {
	case w.migrated:
	case w.sameState, len(w.events) == 0 && (h.reads || len(e.kind.events) > 0):
		return
	case len(e.kind.events) == 0 && e.kept.all != nil:
		if now, err := e.kind.encode(e.state); err == nil && bytes.Equal(now, e.kept.known) {
			return
		}
	}
	e.rollBack(out)
}

// rollBack restores the state. Alarms, open work and their backoff stay as they are.
func (e *entity) rollBack(out *output) {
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
func (e *entity) rebuild(more []happened) (any, error) {
	s := e.kind.newState()
	if e.kept.all != nil {
		var err error
		s, _, err = readAs(e.kind.states.is, e.kept.all)
		if err != nil {
			return s, err
		}
	}
	for _, h := range slices.Concat(e.recent.events, more) {
		if err := e.kind.replay(s, h); err != nil {
			return s, err
		}
	}
	return s, nil
}

// keep adds the rows of a command's changes. If it fails, it has changed nothing.
func (e *entity) keep(w *work, out *output) error {
	change := stateChange{last: e.meta.Event}
	if !w.deleted && !w.sameState {
		var err error
		change, err = e.changeOf(w)
		if err != nil {
			return err
		}
	}
	if !w.deleted {
		if err := e.addEntries(w, &change); err != nil {
			return err
		}
	}
	if err := e.fits(w, change, out); err != nil {
		return err
	}
	if w.deleted {
		e.history.noteDeletion(e.present(), w.release, e.host.DiskFull, out)
		e.delete(out)
	} else {
		e.keepState(w, change, out)
	}
	e.log.append(w, &e.meta, out)
	if len(w.alarms) > 0 { // sorting nothing allocates
		for _, name := range slices.Sorted(maps.Keys(w.alarms)) {
			e.setAlarm(name, w.alarms[name], out)
		}
	}
	if len(w.cancels) > 0 {
		e.cancelEffects(w.cancels, out)
	}
	for _, s := range w.sends {
		s.trace = w.trace
		if s.options().LogFrom > 0 {
			s.Options.LogTo = e.meta.Event
		}
		s.Salt = e.salt(out)
		e.ownExtras().outbox.enqueue(s, w.entity.Epoch(), e.batches, &e.meta, out)
	}
	return nil
}

// The limits of what an entity keeps.
const (
	maxState  = 8 << 20 // bytes of a state
	maxEvent  = 1 << 20 // bytes of an event
	fewEvents = 16 << 10
)

// writesState says, of a kind with events, whether the state is to be written anew behind events of so many bytes:
// once they have as many as the state itself, and more than a few. A state near its limit is looked at earlier, or it
// would pass the limit unseen.
func (e *entity) writesState(events int) bool {
	size := len(e.kept.all)
	return events > max(fewEvents, min(size, maxState-size))
}

// stateChange is what a command does to the stored state.
type stateChange struct {
	events   []sharding.Row
	bytes    int    // of those
	last     uint64 // number of the latest event
	snapshot bool   // the stored state includes all events afterwards
	changed  bool   // and differs from the one before
	kept     image
	entries  []collection.Change
	// postponed is set if a snapshot was due, and would have lost unknown fields.
	postponed bool
}

// changeOf encodes a command's events and, if it is to be written, the state.
func (e *entity) changeOf(w *work) (c stateChange, err error) {
	c.last = e.meta.Event
	if len(w.events) > 0 && !e.recent.tagged {
		w.events[0].Schema = e.kind.schema
	}
	for _, h := range w.events {
		c.last++
		r := rowOf(keyOf(rowEvent, c.last), h)
		if len(r.Value) > maxEvent {
			h.Schema = nil // it does not count
			if size := len(encodeOwn(h)); size > maxEvent {
				return c, tooLarge(w, fmt.Sprintf("an event %q", h.Name), size, maxEvent)
			}
		}
		c.bytes += len(r.Value)
		c.events = append(c.events, r)
	}
	sourced := len(e.kind.events) > 0
	if sourced && !w.direct && !e.writesState(e.recent.bytes+c.bytes) {
		return c, nil
	}
	if !e.recent.noSnapshot {
		e.audit(w)
		before := e.kept
		c.changed, err = e.look(w)
		c.kept, e.kept = e.kept, before
		c.snapshot = !sourced || !errors.Is(err, errNewerState)
		if c.snapshot {
			return c, err
		}
		c.postponed = true
	}
	if w.direct {
		return c, errUnknownFields("the state")
	}
	if c.bytes > 0 && e.recent.bytes+c.bytes > maxState {
		return c, fmt.Errorf("%s/%s has state that this program does not know, so it cannot take a snapshot, and "+
			"keeps at most %d bytes of events without one: %w", w.entity.Type(), w.entity.ID(), maxState,
			errNewerState)
	}
	return c, nil
}

// rowOverhead is an upper bound on the bytes of a row besides the id and the program's data.
const rowOverhead = 96

// fits checks that the store will accept the record, so that a command that is too large fails like any other.
func (e *entity) fits(w *work, c stateChange, out *output) error {
	rows := len(out.Rows) + len(c.events) + len(w.appends) + len(w.sends) + len(w.alarms) + e.deltas.rows + 4
	size := w.reserve + out.bytes + c.bytes + appendedBytes(w.appends) + rows*(len(w.entity.ID())+rowOverhead)
	size += collection.RecordBytes(c.entries, w.entity.ID()) + e.host.Projector().Reserve()
	if c.changed {
		if err := e.checkIndexes(c.kept.all); err != nil {
			return err
		}
		size += len(c.kept.all)
	} else if out.stateAt > 0 {
		size += len(out.Rows[out.stateAt-1].Value)
	}
	for _, s := range w.sends {
		size += len(s.Type) + len(s.ID) + len(s.Effect) + len(s.Payload) + len(s.Then) + s.options().size()
	}
	for name, a := range w.alarms { // unordered: only counts
		if a != nil {
			size += len(name) + len(a.Payload)
		}
	}
	if size > keeper.MaxRecord {
		return fmt.Errorf("%s/%s stays as it was: too large: one message changes about %d bytes, and at most %d are "+
			"kept: do less with one message", w.entity.Type(), w.entity.ID(), size, keeper.MaxRecord)
	}
	return nil
}

func (e *entity) keepState(w *work, c stateChange, out *output) {
	for _, r := range c.events {
		out.write(r)
	}
	if c.changed || len(c.entries) > 0 {
		e.history.supersede(e.present(), w.release, false, out)
		e.applyEntries(c.entries, out)
	}
	if c.changed {
		e.kept = c.kept
		if e.meta.Whole == 0 && bytes.Equal(c.kept.all, c.kept.known) {
			e.meta.Whole = 1
		}
		out.write(sharding.Row{Key: []byte{rowState}, Value: versioned(e.kind.states.version, e.kept.all)})
		e.rowDiffers = false
	}
	e.meta.Event = c.last
	if c.snapshot {
		e.meta.Stated, e.recent = c.last, &noRecent
	} else {
		for i, h := range w.events {
			e.ownRecent().add(h, len(c.events[i].Value), e.kind.schema)
		}
		if c.postponed {
			e.ownRecent().noSnapshot = true
		}
	}
	e.meta.Over = max(e.meta.Over, min(e.meta.Stated, e.log.hidden(e.kind, &e.meta)))
}

func refuseLargeState(w *work, size, limit int) error {
	err := tooLarge(w, "the state", size, limit)
	err.Text += "; a map or list that grows belongs in a collection"
	return err
}

func tooLarge(w *work, what string, size, most int) *refusalError {
	text := fmt.Sprintf("%s of %s/%s would have %d bytes, and an entity keeps at most %d: keep less, or divide it "+
		"among more entities", what, w.entity.Type(), w.entity.ID(), size, most)
	return &refusalError{Code: "too-large", Text: text}
}

// delete removes the state, the entries, the events and the alarms. Open Sends and effects were acknowledged and still
// complete, but their answers are discarded. Counters, idempotency records and the rows of senders stay.
func (e *entity) delete(out *output) {
	if e.kept.all != nil || e.Unreadable() != nil {
		out.write(gone([]byte{rowState}))
	}
	if e.meta.Over < e.meta.Event || e.outbox.len() > 0 {
		e.meta.Stated, e.meta.Over, e.meta.Deleted = e.meta.Event, e.meta.Event, e.meta.Next
		out.write(e.meta.row()) // it may be the only change
	}
	for _, name := range slices.Sorted(maps.Keys(e.alarms)) {
		e.setAlarm(name, nil, out)
	}
	e.revertEntries(collection.Mark{})
	e.outbox.noteDeletion(!e.batches, out)
	if e.host.Supports(keeper.DataOps) {
		e.history.keepRevision(e.ownRevision())
	}
	e.state, e.kept, e.recent, e.rowDiffers = e.kind.newState(), image{}, &noRecent, false
	e.setStateErr(nil)
}
