package durable

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// This file has what becomes of a command's changes: they are kept, or undone.

// undo makes the entity what it was before a command that has failed.
func (e *entity[S]) undo(out sharding.Outcome, h handler[S], emitted bool) sharding.Outcome {
	switch {
	case !emitted && (h.reads || len(e.kind.events) > 0):
		return out
	case len(e.kind.events) == 0 && e.kept.all != nil:
		if now, err := e.kind.encode(e.state); err == nil && bytes.Equal(now, e.kept.known) {
			return out
		}
	}
	return e.back(out)
}

// back gives the entity the state that it has kept.
func (e *entity[S]) back(out sharding.Outcome) sharding.Outcome {
	switch {
	case len(e.kind.events) > 0:
		out.Reload = true
	case e.kept.all == nil:
		e.state = new(S)
	default:
		before, _, err := read[S](e.kept.all)
		e.state, out.Reload = &before, err != nil // it was read before
	}
	return out
}

// keep adds the rows of what a command has changed, and what it sends.
func (e *entity[S]) keep(w *work, out *sharding.Outcome) error {
	if w.deleted {
		e.end(out)
	} else if err := e.keepState(w, out); err != nil {
		return err
	}
	if len(w.alarms)+len(w.sends) == 0 {
		return nil // even to sort nothing allocates
	}
	for _, name := range slices.Sorted(maps.Keys(w.alarms)) {
		a := w.alarms[name]
		if a == nil {
			if e.alarms[name] != nil {
				out.Rows = append(out.Rows, gone(alarmKey(name)))
				delete(e.alarms, name)
			}
			continue
		}
		a.Number, a.next = e.number(), a.When
		e.alarms[name] = a
		out.Rows = append(out.Rows, rowOf(alarmKey(name), a))
	}
	for _, s := range w.sends {
		number := e.number()
		e.open[number] = &s
		out.Rows = append(out.Rows, rowOf(keyOf(rowOpen, number), s))
		out.Start = append(out.Start, e.start(number, &s))
	}
	return nil
}

func alarmKey(name string) []byte { return append([]byte{rowAlarm}, name...) }

func (e *entity[S]) number() uint64 {
	e.meta.Next++
	return e.meta.Next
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
func (e *entity[S]) writesState(events int) bool {
	size := len(e.kept.all)
	return events > max(fewEvents, min(size, maxState-size))
}

func (e *entity[S]) keepState(w *work, out *sharding.Outcome) error {
	var rows []sharding.Row
	last, size := e.meta.Event, e.eventSize
	for _, h := range w.events {
		last++
		r := rowOf(keyOf(rowEvent, last), h)
		if len(r.Value) > maxEvent {
			return tooLarge(w, fmt.Sprintf("an event %q", h.Name), len(r.Value), maxEvent)
		}
		size += len(r.Value)
		rows = append(rows, r)
	}
	if len(e.kind.events) == 0 || e.writesState(size) {
		changed, err := e.look(w)
		if err != nil {
			return err
		}
		if changed {
			state := versioned(e.kind.states.version, e.kept.all)
			rows = append(rows, sharding.Row{Key: []byte{rowState}, Value: state})
		}
		e.meta.Stated, size = last, 0
	}
	e.meta.Event, e.eventSize = last, size
	e.meta.Over = max(e.meta.Over, min(e.meta.Stated, last-min(last, e.kind.history)))
	out.Rows = append(out.Rows, rows...)
	return nil
}

func tooLarge(w *work, what string, size, most int) error {
	text := fmt.Sprintf("%s of %s/%s would have %d bytes, and an entity keeps at most %d: keep less, or divide it "+
		"among more entities", what, w.entity.Type(), w.entity.ID(), size, most)
	return &Error{Code: "too-large", Text: text}
}

// sweepEvents is how many events are taken away together, at most. The rest follows by itself.
const sweepEvents = 1000

// sweep takes away events that nobody needs any more.
func (e *entity[S]) sweep() (rows []sharding.Row) {
	for e.meta.Swept < e.meta.Over && len(rows) < sweepEvents {
		e.meta.Swept++
		rows = append(rows, gone(keyOf(rowEvent, e.meta.Swept)))
	}
	return rows
}

// end ends the entity's life.
func (e *entity[S]) end(out *sharding.Outcome) {
	if e.kept.all != nil {
		out.Rows = append(out.Rows, gone([]byte{rowState}))
	}
	e.meta.Stated, e.meta.Over, e.eventSize = e.meta.Event, e.meta.Event, 0
	for _, name := range slices.Sorted(maps.Keys(e.alarms)) {
		out.Rows = append(out.Rows, gone(alarmKey(name)))
	}
	for _, number := range slices.Sorted(maps.Keys(e.open)) {
		out.Rows = append(out.Rows, gone(keyOf(rowOpen, number)))
	}
	clear(e.alarms)
	clear(e.open)
	e.state, e.kept = new(S), image{}
}
