package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Event is a stored event, or an entry of the log, which has no name.
type Event struct {
	Name    string          `cbor:"0,keyasint"`
	Version int             `cbor:"1,keyasint"`
	At      int64           `cbor:"2,keyasint"` // ns since 1970
	Data    cbor.RawMessage `cbor:"3,keyasint"`
	Schema  evolve.Schema   `cbor:"4,keyasint,omitempty"` // of the state of the program that emitted it
}

// EventType is the code for the events with one name.
type EventType struct {
	evolve.Chain
	// Both take an encoded event of the current version.
	Apply  func(state any, b []byte) error
	ToJSON func([]byte) ([]byte, error)
}

// EnsureEvent returns the event type with a name, which it adds if necessary.
func (k *Kind) EnsureEvent(name string) *EventType {
	e := k.Events[name]
	if e == nil {
		e = &EventType{Chain: evolve.Chain{Subject: fmt.Sprintf("the event %q", name), AddedBy: "FromEvent"}}
		k.Events[name] = e
	}
	return e
}

func (k *Kind) checkEvents() error {
	for name, e := range k.Events { // unordered: any mistake will do
		if name == "" || len(name) > maxName {
			return fmt.Errorf("an event has a name of %d characters: want 1 to %d", len(name), maxName)
		}
		if e.Apply == nil {
			return fmt.Errorf("%s has no handler: add durable.Apply", e.Subject)
		}
		if err := e.Check(); err != nil {
			return err
		}
	}
	return nil
}

// withUpgraded calls a function with an event's type, and its data in the current version.
func (k *Kind) withUpgraded(h Event, do func(*EventType, []byte) error) error {
	e := k.Events[h.Name]
	if e == nil {
		return fmt.Errorf("the kind %s does not know the event %q: run the newer program, or add durable.Apply",
			k.Name, h.Name)
	}
	b, err := e.Upgrade(h.Version, h.Data)
	if err == nil {
		err = do(e, b)
	}
	if err != nil {
		return fmt.Errorf("the event %q: %w", h.Name, err)
	}
	return nil
}

// Replay applies an event to a state.
func (k *Kind) Replay(s any, h Event) error {
	return k.withUpgraded(h, func(e *EventType, b []byte) error { return e.Apply(s, b) })
}

// DecodeEvent reads an event's row.
func DecodeEvent(r sharding.Row) (number uint64, h Event, err error) {
	number, err = rows.KeyNumber(r.Key)
	if err == nil {
		err = codec.Unbounded.Unmarshal(r.Value, &h)
	}
	return number, h, err
}

// NumberedEvent is an event with its position in the log.
type NumberedEvent struct {
	Number uint64
	Event
}

// HistoryCommand is the built-in command that lists an entity's events: {"history":{"after":12}}.
const HistoryCommand = "history"

// HistoryQuery is the message of HistoryCommand.
type HistoryQuery struct {
	After uint64 `json:"after"`
}

// HistoryPage is the reply to HistoryCommand.
type HistoryPage struct {
	Events []PastEvent `json:"events"`
	More   bool        `json:"more"`
}

// PastEvent is an event in the present version of its kind.
type PastEvent struct {
	Number  uint64    `json:"number"`
	At      time.Time `json:"at"`
	Name    string    `json:"name"`
	Version int       `json:"version"`
	Event   rawValue  `json:"event"`
}

// rawValue is already encoded, in the format of the reply that contains it.
type rawValue []byte

func (e rawValue) MarshalCBOR() ([]byte, error) { return e, nil }

func (e rawValue) MarshalJSON() ([]byte, error) { return e, nil }

// UnmarshalCBOR implements cbor.Unmarshaler.
func (e *rawValue) UnmarshalCBOR(b []byte) error { return (*cbor.RawMessage)(e).UnmarshalCBOR(b) }

// addHistory adds the command that reads the history, if the kind keeps one.
func (k *Kind) addHistory() error {
	if k.History == 0 {
		return nil
	}
	if len(k.Events) == 0 {
		return errors.New("it keeps a history, and has no events: add durable.Apply, or leave out Options.History")
	}
	codecs := sharding.Codecs[HistoryQuery, HistoryPage]{}
	return Register("the command", k.Commands, HistoryCommand, Handler{ReadOnly: true,
		Run: func(_ context.Context, w *Work, _ any, payload []byte) ([]byte, error) {
			m, format, err := codecs.DecodeMessage(payload)
			if err != nil {
				return nil, err
			}
			past, more, err := w.Source.PastEvents(m.After)
			if err != nil {
				return nil, err
			}
			p := HistoryPage{Events: make([]PastEvent, len(past)), More: more}
			for i, h := range past {
				p.Events[i], err = k.formatEvent(h, format)
				if err != nil {
					return nil, fmt.Errorf("event %d: %w", h.Number, err)
				}
			}
			return codecs.EncodeReply(format, p)
		}})
}

// formatEvent converts an event for a reply in a format.
func (k *Kind) formatEvent(h NumberedEvent, f sharding.Format) (p PastEvent, err error) {
	p = PastEvent{Number: h.Number, At: time.Unix(0, h.At).UTC(), Name: h.Name}
	return p, k.withUpgraded(h.Event, func(e *EventType, b []byte) error {
		p.Version, p.Event = e.Version, b
		if f == sharding.FormatJSON {
			p.Event, err = e.ToJSON(b)
		}
		return err
	})
}

// HasLog is false for a kind that has events, and keeps no history of them.
func (k *Kind) HasLog() bool { return len(k.Events) == 0 || k.History > 0 }

// EntryOverhead is an upper bound on the bytes that a row adds to an entry's value.
const EntryOverhead = 32

// AppendedBytes returns an upper bound on the stored size of log entries.
func AppendedBytes(values []json.RawMessage) (size int) {
	for _, v := range values {
		size += len(v) + EntryOverhead
	}
	return size
}

// ErrNoLogs fails a turn that uses the log before cluster version 8.
var ErrNoLogs = errors.New("logs need a newer node, and cluster version 8: upgrade the nodes, then run drover " +
	"cluster upgrade")

var errLogReplaced = errors.New("the log was replaced while it was read, as by a restore: read it again")

// WithLog lets an attempt read the entries that its effect has asked for. It asks the entity, because the attempt runs
// outside of it, and perhaps on its former owner. A trim between two pages has also removed the earlier ones.
func WithLog(ctx context.Context, s sharding.System, t sharding.TypeName, id string, o delivery.Options,
) context.Context {
	if o.LogFrom == 0 || o.LogFrom > o.LogTo {
		return ctx
	}
	return contract.WithLog(ctx, func(ctx context.Context) (entries []contract.Entry, _ error) {
		size, last := 0, uint64(0)
		for e, err := range ReadLog(ctx, s, t, id, keeper.LogQuery{After: o.LogFrom - 1, Before: o.LogTo + 1}) {
			if err != nil { // not wrapped: a refusal in it would end the effect
				return nil, fmt.Errorf("cannot read the log: %s", wire.ErrorText(err))
			}
			if e.Position != last+1 {
				entries, size = nil, 0
			}
			last = e.Position
			size += e.Size()
			if size > contract.MaxEffectLog {
				return nil, (*wire.Refusal)(contract.LogTooLarge(o.LogFrom - 1))
			}
			entries = append(entries, e)
		}
		if last != o.LogTo {
			return nil, nil
		}
		return entries, nil
	})
}

// LogEntry returns an event as the log shows it.
func (k *Kind) LogEntry(r sharding.Row) (entry contract.Entry, err error) {
	number, h, err := DecodeEvent(r)
	entry.Position = number
	switch {
	case err != nil:
	case h.Name == "":
		err = rows.Decoder.Unmarshal(h.Data, (*[]byte)(&entry.Value))
	default:
		var past PastEvent
		past, err = k.formatEvent(NumberedEvent{number, h}, sharding.FormatJSON)
		if err == nil {
			entry.Value, err = codec.JSON(nil, &past)
		}
	}
	if err != nil {
		return entry, fmt.Errorf("entry %d of the log cannot be read: %w", number, err)
	}
	return entry, nil
}

// ReadLog yields the entries that a query selects, and asks the entity for one page at a time.
func ReadLog(ctx context.Context, s sharding.System, t sharding.TypeName, id string, from keeper.LogQuery,
) iter.Seq2[contract.Entry, error] {
	ctx = sharding.WithCommand(ctx, sharding.Incarnation{}, 0)
	from.WithMarks = true
	return func(yield func(contract.Entry, error) bool) {
		for q := from; ; {
			var p keeper.LogPage
			reply, err := s.AskEntity(ctx, t, id, keeper.EncodeLog(q))
			if err == nil {
				p, err = keeper.DecodeLog[keeper.LogPage](reply)
			}
			if err == nil && p.Replaced {
				err = errLogReplaced
			}
			if err != nil {
				yield(contract.Entry{}, err)
				return
			}
			for _, e := range p.Entries {
				if !yield(e, nil) {
					return
				}
			}
			q.After, q.Mark = p.End().Position, p.End().Mark
			if len(p.Entries) == 0 || q.After == p.Last || q.After+1 == q.Before {
				return
			}
		}
	}
}
