package durable

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/sharding"
)

// Event is something that has happened to an entity with state S. A kind with events changes its state by them alone:
// its commands emit them, and Apply says what each does to the state, also when the entity is made from what was kept.
// That suits large states, of which a command changes little.
type Event[S, E any] struct {
	Name string
	// Version is that of the type E. It grows by one when an event that was kept no longer fits, and FromEvent says
	// how an older one becomes a newer one. Default 1.
	Version int
}

// happened is an event as it is kept.
type happened struct {
	Name    string          `cbor:"0,keyasint"`
	Version int             `cbor:"1,keyasint"`
	At      int64           `cbor:"2,keyasint"` // ns since 1970
	Event   cbor.RawMessage `cbor:"3,keyasint"`
	Schema  schema          `cbor:"4,keyasint,omitempty"` // of the state of the program that emitted it; see schema.go
}

// event is what a kind knows of its events with a name.
type event struct {
	chain
	// Both take one of the present version.
	apply func(state any, b []byte) error
	json  func([]byte) ([]byte, error)
}

// Emit has the event happen, at once. It is kept with the turn's other changes.
func (e Event[S, E]) Emit(t *Turn, v E) {
	b, err := encodeValue(&v, codec.Stored)
	if err != nil {
		t.on.fail(fmt.Errorf("the event %q cannot be stored: %w", e.Name, err))
		return
	}
	t.on.fail(t.on.emit(happened{Name: e.Name, Version: max(e.Version, 1), At: t.on.now.UnixNano(), Event: b}))
}

// Apply says what an event does to the state. It must do the same each time: it looks at nothing else. A kind needs it
// for as long as such events are kept.
func Apply[S, E any](e Event[S, E], do func(s *S, e E)) Part[S] {
	return func(k *kindOf[S]) error {
		if err := codec.For[E]().Storable(); err != nil {
			return err
		}
		of := k.kind.event(e.Name)
		if of.apply != nil {
			return fmt.Errorf("%s is there twice", of.what)
		}
		of.version, of.is = max(e.Version, 1), reflect.TypeFor[E]()
		of.apply = func(state any, b []byte) error {
			v, err := readEvent[E](b)
			if err == nil {
				do(state.(*S), v)
			}
			return adapt(err)
		}
		of.json = func(b []byte) ([]byte, error) {
			v, err := readEvent[E](b)
			if err != nil {
				return nil, adapt(err)
			}
			b, err = codec.JSON(nil, &v)
			if err != nil {
				return nil, adapt(err)
			}
			return b, adapt(codec.CheckJSON(&v, b))
		}
		return nil
	}
}

func readEvent[E any](b []byte) (E, error) {
	v, whole, err := read[E](b)
	if err == nil && !whole {
		err = errors.New("it has a field that this program does not know: run the newer program; or, if nobody " +
			"needs the field, raise the version of the event")
	}
	return v, err
}

// event gives what the kind knows of an event, and has it know the name.
func (k *kind) event(name string) *event {
	e := k.events[name]
	if e == nil {
		e = &event{chain: chain{what: fmt.Sprintf("the event %q", name), part: "FromEvent"}}
		k.events[name] = e
	}
	return e
}

func (k *kind) checkEvents() error {
	for name, e := range k.events { // unordered: any mistake will do
		if name == "" || len(name) > maxName {
			return fmt.Errorf("an event has a name of %d characters: want 1 to %d", len(name), maxName)
		}
		if e.apply == nil {
			return fmt.Errorf("%s has no handler: add durable.Apply", e.what)
		}
		if err := e.check(); err != nil {
			return err
		}
	}
	return nil
}

// happen does something with what the kind knows of an event, and the event in its present version.
func (k *kind) happen(h happened, do func(*event, []byte) error) error {
	e := k.events[h.Name]
	if e == nil {
		return fmt.Errorf("the kind %s does not know the event %q: run the newer program, or add durable.Apply",
			k.name, h.Name)
	}
	b, err := e.present(h.Version, h.Event)
	if err == nil {
		err = do(e, b)
	}
	if err != nil {
		return fmt.Errorf("the event %q: %w", h.Name, err)
	}
	return nil
}

// replay has an event happen to a state.
func (k *kind) replay(s any, h happened) error {
	return k.happen(h, func(e *event, b []byte) error { return e.apply(s, b) })
}

// eventIn reads an event that was kept.
func eventIn(r sharding.Row) (number uint64, h happened, err error) {
	number, err = numberIn(r.Key)
	if err == nil {
		err = lenient.Unmarshal(r.Value, &h)
	}
	return number, h, err
}
