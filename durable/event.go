package durable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"time"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/encoding/codec"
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

// Emit has the event happen, at once. It is kept with the turn's other changes.
func (e Event[S, E]) Emit(t *Turn, v E) {
	b, err := wire.EncodeValue(&v, codec.Stored)
	if err != nil {
		t.work.Fail(fmt.Errorf("the event %q cannot be stored: %w", e.Name, err))
		return
	}
	event := program.Event{Name: e.Name, Version: max(e.Version, 1), At: t.work.Now.UnixNano(), Data: b}
	t.work.Fail(t.work.Emit(event))
}

// Apply says what an event does to the state. It must do the same each time: it looks at nothing else. A kind needs it
// for as long as such events are kept.
func Apply[S, E any](e Event[S, E], do func(s *S, e E)) Part[S] {
	return func(k *kindOf[S]) error {
		if err := codec.For[E]().Storable(); err != nil {
			return err
		}
		of := k.kind.EnsureEvent(e.Name)
		if of.Apply != nil {
			return fmt.Errorf("%s is there twice", of.Subject)
		}
		of.Version, of.Type = max(e.Version, 1), reflect.TypeFor[E]()
		of.Apply = func(state any, b []byte) error {
			v, err := readEvent[E](b)
			if err == nil {
				do(state.(*S), v)
			}
			return err
		}
		of.ToJSON = func(b []byte) ([]byte, error) {
			v, err := readEvent[E](b)
			if err != nil {
				return nil, err
			}
			b, err = codec.JSON(nil, &v)
			if err != nil {
				return nil, err
			}
			return b, codec.CheckJSON(&v, b)
		}
		return nil
	}
}

func readEvent[E any](b []byte) (E, error) {
	v, whole, err := evolve.Read[E](b)
	if err == nil && !whole {
		err = errors.New("it has a field that this program does not know: run the newer program; or, if nobody " +
			"needs the field, raise the version of the event")
	}
	return v, err
}

// Past is an event that has happened to an entity.
type Past struct {
	// Number counts the events of the entity, without gaps. The first has 1.
	Number uint64
	At     time.Time
	Name   string // of the event

	version int
	event   []byte
}

// History gives the events of an entity, the oldest first, beginning behind the number after. It reads them in pages
// of up to 100 events while the loop goes on. An error ends it.
//
// The kind says by Options.History how many are kept. If the first one has a higher number than after+1, those between
// are gone.
func History[S any](ctx context.Context, s sharding.System, of Ref[S], after uint64) iter.Seq2[Past, error] {
	ctx = sharding.WithCommand(ctx, sharding.Incarnation{}, 0) // a key would name all pages
	ask := Command[S, program.HistoryQuery, program.HistoryPage]{Name: program.HistoryCommand}
	return func(yield func(Past, error) bool) {
		for more := true; more; {
			p, err := ask.Ask(ctx, s, of, program.HistoryQuery{After: after})
			if err != nil {
				yield(Past{}, err)
				return
			}
			for _, e := range p.Events {
				if !yield(Past{Number: e.Number, At: e.At, Name: e.Name, version: e.Version, event: e.Event}, nil) {
					return
				}
				after = e.Number
			}
			more = p.More && len(p.Events) > 0
		}
	}
}

// Decode reads an event of this name from a history.
func (e Event[S, E]) Decode(p Past) (E, error) {
	var none E
	mine := max(e.Version, 1)
	switch {
	case p.Name != e.Name:
		return none, fmt.Errorf("event %d is %q, and not %q: look at its name first", p.Number, p.Name, e.Name)
	case p.version > mine:
		return none, fmt.Errorf("event %d, %q, has version %d, and this program knows versions up to %d: run the "+
			"newer program", p.Number, p.Name, p.version, mine)
	case p.version < mine:
		return none, fmt.Errorf("event %d, %q, has version %d, and this program knows version %d alone: upgrade the "+
			"node that has the entity", p.Number, p.Name, p.version, mine)
	}
	v, err := readEvent[E](p.event)
	if err != nil {
		return v, fmt.Errorf("event %d, %q: %w", p.Number, p.Name, err)
	}
	return v, nil
}
