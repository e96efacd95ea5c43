package durable

import (
	"bytes"
	"fmt"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Export implements keeper.Exporter.
func (d definition) Export(s keeper.Stored) (x keeper.Exported) {
	defer func() {
		if p := recover(); p != nil { // in a marshaler, a conversion or an event's function
			x.Unreadable = fmt.Sprint("the kind's code panicked: ", p)
		}
	}()
	x.HasEvents = len(d.kind.events) > 0
	var err error
	switch {
	case s.State == nil && len(s.Events) == 0:
	case s.Foreign:
		x.Version, x.State, err = foreignJSON(s.State)
	default:
		x.Version, x.State, err = d.kind.storedJSON(s)
	}
	if err != nil {
		x.State, x.Unreadable = nil, errorText(err)
	}
	if err := d.exportLog(s, &x); err != nil && x.Unreadable == "" {
		x.Unreadable = errorText(err)
	}
	return x
}

// WrittenBy implements keeper.Exporter.
func (definition) WrittenBy(meta, past, state []byte, entries uint64, release string) (before []byte, written bool) {
	e := newEntity(nil, nil, nil)
	if e.decodeMeta(meta) != nil {
		return nil, false
	}
	if past != nil {
		_ = e.history.load(past) // if it is damaged, only the present state is known
	}
	return e.history.stateBefore(release, state, entries)
}

// exportLog converts the entries that can be read, and returns the error of the first that cannot.
func (d definition) exportLog(s keeper.Stored, x *keeper.Exported) (first error) {
	var hidden uint64 // a kind with events stores more of them than its log shows
	if x.HasEvents && len(s.Log) > 0 {
		var m meta
		if err := rowDecoding.Unmarshal(s.Meta, &m); err != nil {
			return err
		}
		hidden = new(entityLog).hidden(d.kind, &m)
	}
	for _, r := range s.Log {
		if entry, err := d.kind.entryIn(r); err == nil && entry.Position > hidden {
			x.Log = append(x.Log, entry)
		} else if first == nil {
			first = err
		}
	}
	return first
}

// storedJSON rebuilds a state from its rows, and returns it as JSON.
func (k *kind) storedJSON(s keeper.Stored) (version int, text []byte, err error) {
	state := k.newState()
	if s.State != nil {
		state, _, err = k.states.decode(s.State)
		if err != nil {
			return 0, nil, err
		}
	}
	for _, r := range s.Events {
		number, h, err := eventIn(r)
		if err == nil {
			err = k.replay(state, h)
		}
		if err != nil {
			return 0, nil, fmt.Errorf("event %d: %w", number, err)
		}
	}
	return k.stateJSON(state)
}

// stateJSON returns a state as one line of JSON. That of a compiled-in kind always has the present version.
func (k *kind) stateJSON(state any) (version int, text []byte, err error) {
	if s, ok := state.(*keeper.ServiceState); ok {
		return s.Version, contract.OneLine(s.JSON), nil
	}
	text, err = codec.JSON(nil, state)
	return k.states.version, text, err
}

// foreignJSON converts the row of a state without its Go type.
func foreignJSON(row []byte) (version int, text []byte, err error) {
	version, b, err := openVersioned(row)
	if err == nil {
		text, err = codec.ToJSON(b)
	}
	return version, text, err
}

// ExportAlarm implements keeper.Exporter.
func (definition) ExportAlarm(r sharding.Row) (keeper.Alarm, error) {
	var a alarm
	if err := rowDecoding.Unmarshal(r.Value, &a); err != nil {
		return keeper.Alarm{}, fmt.Errorf("the alarm %.200q cannot be read: %w", r.Key[1:], err)
	}
	x := keeper.Alarm{Name: string(r.Key[1:]), At: unwrapped(a.When)}
	_, message, err := openCommand(a.Payload)
	if err == nil && bytes.Equal(a.Payload, jsonCommand(x.Name, message[1:])) {
		x.Message = contract.OneLine(message[1:])
	} else {
		x.Stored = a.Payload
	}
	return x, nil
}
