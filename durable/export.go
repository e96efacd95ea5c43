package durable

import (
	"fmt"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
)

var _ keeper.Exporter = (*entity)(nil)

// Export implements keeper.Exporter.
func (e *entity) Export(s keeper.Stored) (x keeper.Exported) {
	defer func() {
		if p := recover(); p != nil { // in a marshaler, a conversion or an event's function
			x.Unreadable = fmt.Sprint("the kind's code panicked: ", p)
		}
	}()
	x.HasEvents = len(e.kind.events) > 0
	var err error
	switch {
	case s.State == nil && len(s.Events) == 0:
	case s.Foreign:
		x.Version, x.State, err = foreignJSON(s.State)
	default:
		x.Version, x.State, err = e.kind.storedJSON(s)
	}
	if err != nil {
		x.State, x.Unreadable = nil, errorText(err)
	}
	if err := e.exportLog(s, &x); err != nil && x.Unreadable == "" {
		x.Unreadable = errorText(err)
	}
	return x
}

// WrittenBy implements keeper.Exporter.
func (*entity) WrittenBy(meta, past, state []byte, entries uint64, release string) (before []byte, written bool) {
	e := newEntity(nil, nil, nil)
	if e.decodeMeta(meta) != nil {
		return nil, false
	}
	if past != nil {
		_ = e.history.load(past) // if it is damaged, only the present state is known
	}
	t := e.history.timeline(state, collection.Mark{Sum: entries}, 0)
	first, _ := t.firstBy(release)
	if e.history.current().unsaved.has(release) {
		return nil, true
	}
	if first > 0 && t[first-1].Sum != 0 {
		before = pastKey(t[first-1].Number)
	}
	return before, first >= 0
}

// exportLog converts the entries that can be read, and returns the error of the first that cannot.
func (e *entity) exportLog(s keeper.Stored, x *keeper.Exported) (first error) {
	var hidden uint64 // a kind with events stores more of them than its log shows
	if x.HasEvents && len(s.Log) > 0 {
		e.meta = meta{}
		if err := rowDecoding.Unmarshal(s.Meta, &e.meta); err != nil {
			return err
		}
		hidden = e.log.hidden(e.kind, &e.meta)
	}
	for _, r := range s.Log {
		if entry, err := e.kind.entryIn(r); err == nil && entry.Position > hidden {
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
		if state, _, err = k.decode(s.State); err != nil {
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
