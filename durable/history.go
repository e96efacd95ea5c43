package durable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/sharding"
)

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
	ask := Command[S, behind, page]{Name: historyName}
	return func(yield func(Past, error) bool) {
		for more := true; more; {
			p, err := ask.Ask(ctx, s, of, behind{after})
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

// The history of an entity is a command of its kind: {"history":{"after":12}}.
const historyName = "history"

type behind struct {
	After uint64 `json:"after"`
}

type page struct {
	Events []pastEvent `json:"events"`
	More   bool        `json:"more"`
}

// pastEvent is an event in the present version of its kind.
type pastEvent struct {
	Number  uint64    `json:"number"`
	At      time.Time `json:"at"`
	Name    string    `json:"name"`
	Version int       `json:"version"`
	Event   encoded   `json:"event"`
}

// encoded is a value in the format of what it is part of.
type encoded []byte

func (e encoded) MarshalCBOR() ([]byte, error) { return e, nil }
func (e encoded) MarshalJSON() ([]byte, error) { return e, nil }

// UnmarshalCBOR implements cbor.Unmarshaler.
func (e *encoded) UnmarshalCBOR(b []byte) error { return (*cbor.RawMessage)(e).UnmarshalCBOR(b) }

// The bounds of a page. It has one event at least.
const (
	pageEvents = 100
	pageBytes  = 1 << 20
)

// events reads a page of events.
func (l logReader) events(after uint64) (events []happenedAt, more bool, err error) {
	after = max(after, l.hidden)
	if after >= l.last {
		return nil, false, nil
	}
	rows, err := eventRows(l.stored, after+1, int(min(pageEvents, l.last-after)))
	if err != nil {
		return nil, false, err
	}
	size := 0
	for i, r := range rows {
		size += len(r.Value)
		if i > 0 && size > pageBytes {
			break
		}
		number, h, err := eventIn(r)
		if err != nil {
			return nil, false, err
		}
		events, after = append(events, happenedAt{number, h}), number
	}
	return events, after < l.last, nil
}

type happenedAt struct {
	number uint64
	happened
}

// addHistory adds the command that reads the history, if the kind keeps one.
func (k *kind) addHistory() error {
	if k.history == 0 {
		return nil
	}
	if len(k.events) == 0 {
		return errors.New("it keeps a history, and has no events: add durable.Apply, or leave out Options.History")
	}
	codecs := sharding.Codecs[behind, page]{}
	return named("the command", k.commands, historyName, handler{reads: true,
		do: func(_ context.Context, w *work, _ any, payload []byte) ([]byte, error) {
			m, format, err := codecs.DecodeMessage(payload)
			if err != nil {
				return nil, err
			}
			past, more, err := w.source.pastEvents(m.After)
			if err != nil {
				return nil, err
			}
			p := page{Events: make([]pastEvent, len(past)), More: more}
			for i, h := range past {
				p.Events[i], err = k.show(h, format)
				if err != nil {
					return nil, fmt.Errorf("event %d: %w", h.number, err)
				}
			}
			return codecs.EncodeReply(format, p)
		}})
}

// show gives an event as a reply in the format has it.
func (k *kind) show(h happenedAt, f sharding.Format) (p pastEvent, err error) {
	p = pastEvent{Number: h.number, At: time.Unix(0, h.At).UTC(), Name: h.Name}
	return p, k.happen(h.happened, func(e *event, b []byte) error {
		p.Version, p.Event = e.version, b
		if f == sharding.FormatJSON {
			p.Event, err = e.json(b)
		}
		return err
	})
}
