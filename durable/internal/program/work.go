package program

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Work holds the inputs of one turn, and the changes that its handler stages. Dropping it discards those changes.
// It is not the "work" of package delivery, which is pending Sends, effects and answers.
type Work struct {
	// The caller sets these before Call.
	Kind          *Kind
	Entity        sharding.Context
	System        sharding.System // for asks, which are calls that wait for a reply within the turn
	Source        Source
	Now           time.Time
	Key           string // the idempotency key; "": none
	Nonce         string // stands for a missing Key in the ID of the turn; "": none
	Trace         string // the parent of the spans of its Sends, effects and tells (unstored messages)
	AnswerContext []byte // the JSON that was attached to the Send or effect that this turn answers
	NextPosition  uint64 // position of the next log entry at the start of the turn; 0 before cluster version 8
	IsNew         bool   // the entity has no stored state
	InService     bool   // the turn runs in a service, so its messages are JSON
	Queued        bool   // the command is a Send, an alarm or an answer, which is retried if it fails
	NoReply       bool   // nobody receives the reply

	// The handler stages these.
	Deleted  bool              // the turn deletes the entity
	PerItem  bool              // it sets an alarm whose name has a suffix, so their number must be checked
	Migrated bool              // the kind's migration has changed something
	Sends    []*delivery.Item  // Sends and effects
	Alarms   map[string]*Alarm // by name; nil cancels one
	Events   []Event           // already applied to the state
	Tells    []sharding.Tell
	Cancels  []string          // IDs of effects
	Appends  []json.RawMessage // log entries
	Trim     uint64            // the position up to which the log is removed
	Err      error             // the first change that could not be staged; it fails the turn

	// The entity sets these while it commits the turn.
	Direct    bool             // the turn has changed the state of an event-sourced kind without an event
	SameState bool             // a service has left the state as it was
	Upgraded  bool             // a service has raised the version of the stored state
	Release   string           // of the service that has run the turn; "": unknown
	Reserve   int              // bytes of the journal record that other rows may need
	Writes    []contract.Write // to collections

	state   any          // what the handler was called with
	entries *turnEntries // nil unless Go code has used a collection
}

// HasChanges reports whether the turn has staged anything to store, apart from the state and collections.
func (w *Work) HasChanges() bool {
	return w.Deleted || w.Trim > 0 || len(w.Sends)+len(w.Alarms)+len(w.Events)+len(w.Cancels)+len(w.Appends) > 0
}

// Fail records the turn's first error. It ignores nil.
func (w *Work) Fail(err error) { w.Err = cmp.Or(w.Err, err) }

// Send stages a Send or an effect. err is that of encoding its message.
func (w *Work) Send(s *delivery.Item, err error) {
	w.Fail(cmp.Or(err, w.Kind.checkSend(s)))
	w.Sends = append(w.Sends, s)
}

// SetAlarm stages the alarm of a command, or its cancellation if a is nil. suffix tells several alarms of one command
// apart, and err is that of encoding the message.
func (w *Work) SetAlarm(name, suffix string, a *Alarm, err error) {
	w.Fail(cmp.Or(err, w.Kind.CheckAlarm(name)))
	if w.Alarms == nil {
		w.Alarms = map[string]*Alarm{}
	}
	w.Alarms[name+suffix] = a
}

// Emit stages an event, and applies it to the state at once.
func (w *Work) Emit(h Event) error {
	if w.InService {
		return errors.New("a service has no events: change the state directly")
	}
	w.Events = append(w.Events, h)
	return w.Kind.Replay(w.state, h)
}

// Alarm is a command that the entity runs at a time. Its row is deleted in the same record as the command's changes,
// so it runs again exactly if those are lost. An alarm that fails blocks nothing else.
type Alarm struct {
	When        int64           `cbor:"0,keyasint"` // ns since 1970
	Payload     []byte          `cbor:"1,keyasint"`
	Number      uint64          `cbor:"2,keyasint"`
	Salt        uint64          `cbor:"3,keyasint,omitempty"` // see delivery.WorkKey
	Retry       *delivery.Retry `cbor:"4,keyasint,omitempty"`
	NextAttempt int64           `cbor:"-"` // time of the next attempt, if one has failed

	Key sharding.Incarnation `cbor:"5,keyasint,omitzero"` // see delivery.WorkKey
}

// Source provides the stored data that a turn reads on demand.
type Source interface {
	// NewView returns the entity's collections. The view buffers the turn's writes.
	NewView() (*collection.View, error)
	// PastEvents returns a page of the events that follow a number.
	PastEvents(after uint64) (events []NumberedEvent, more bool, err error)
}

// Call runs the kind's migration and a handler. If the turn was stopped, it returns no error, and Err says why.
func (w *Work) Call(ctx context.Context, h Handler, state any, message []byte) (reply []byte, err error) {
	w.state = state
	defer func() {
		if w.entries != nil && w.entries.stopped != nil {
			_ = recover()
			reply, err, w.Err = nil, nil, w.entries.stopped
		}
	}()
	if w.Kind.Migrate != nil {
		w.Migrated = w.Kind.Migrate(ctx, w, state) || w.UsedView().Pending() > 0
	}
	before := w.UsedView().Pending()
	reply, err = h.Run(ctx, w, state, message)
	if h.ReadOnly && w.UsedView().Pending() > before {
		w.Fail(errReadWrites)
	}
	return reply, err
}

// StateTooLarge returns the refusal of a turn whose state exceeds its limit.
func StateTooLarge(w *Work, size, limit int) error {
	err := TooLarge(w, "the state", size, limit)
	err.Text += "; a map or list that grows belongs in a collection"
	return err
}

// TooLarge returns the refusal of a turn in which something exceeds a limit in bytes.
func TooLarge(w *Work, what string, size, most int) *wire.Refusal {
	return wire.TooLarge("%s of %s/%s would have %d bytes, and an entity keeps at most %d: keep less, or divide it "+
		"among more entities", what, w.Entity.Type(), w.Entity.ID(), size, most)
}

// Describe returns what an operator sees of the alarm.
func (a *Alarm) Describe(name string) keeper.Work {
	_, message, _ := wire.ParseCommand(a.Payload)
	w := keeper.Work{
		Kind: "alarm", Name: name, Message: wire.Preview(message), Status: "waiting", Due: rows.TimeOf(a.When),
	}
	if a.Retry != nil {
		w.Status, w.Due = "parked", rows.TimeOf(a.NextAttempt)
	}
	return w
}

// BadKey returns the refusal of an invalid key of a collection.
func BadKey(text string) error { return &wire.Refusal{Code: "bad-key", Text: text} }

// Range is the internal form of durable.Range.
type Range struct {
	Prefix, From, After, Before string
	Reverse                     bool
	Limit                       int
}

// Query checks the range, and converts it to a query of a collection.
func (r Range) Query(name string) (contract.Need, error) {
	n := contract.Need{Collection: name, Limit: r.Limit, Reverse: r.Reverse}
	if r.Limit < 1 || r.Limit > contract.MaxTurnReads {
		return n, fmt.Errorf("a range of %s has the limit %d: want 1 to %d", name, r.Limit, contract.MaxTurnReads)
	}
	for _, bound := range [...]string{r.Prefix, r.From, r.After, r.Before} {
		if !utf8.ValidString(bound) {
			return n, BadKey("the bounds of a range of " + name + " must be UTF-8")
		}
	}
	n.From, n.To = max(r.Prefix, r.From), prefixEnd(r.Prefix)
	if r.After != "" {
		n.From = max(n.From, r.After+"\x00")
	}
	if r.Before != "" && (n.To == "" || r.Before < n.To) {
		n.To = r.Before
	}
	return n, nil
}

// prefixEnd returns the smallest valid text after all those with a prefix, or "" if there is none.
func prefixEnd(prefix string) string {
	for prefix != "" {
		last, size := utf8.DecodeLastRuneInString(prefix)
		prefix = prefix[:len(prefix)-size]
		switch last {
		case utf8.MaxRune:
		case '\ud7ff': // the surrogates follow
			return prefix + "\ue000"
		default:
			return prefix + string(last+1)
		}
	}
	return ""
}

// turnEntries is made by the turn's first use of a collection.
type turnEntries struct {
	view    *collection.View
	stopped error                    // why the turn cannot proceed; it counts even if the handler recovers
	newer   map[entryID]evolve.Image // the entries that were read, and have fields that this program does not know
}

type entryID struct{ collection, key string }

// turnStopped is the panic that unwinds a handler.
type turnStopped struct{}

var errReadWrites = errors.New("the command is declared with durable.Read, so it cannot change a collection: " +
	"declare it with durable.On")

// View returns the turn's view, for the use of one collection.
func (w *Work) View(name string) *collection.View {
	if w.entries == nil {
		w.entries = &turnEntries{}
		w.entries.view, w.entries.stopped = w.Source.NewView()
	}
	if w.entries.stopped != nil {
		w.Stop(w.entries.stopped)
	}
	if !contract.IsCollectionName(name) {
		w.Stop(fmt.Errorf("the collection %.80q needs another name: %s", name, contract.CollectionNameRule))
	}
	return w.entries.view
}

// Stop ends the turn with an error. It does not return.
func (w *Work) Stop(err error) {
	w.entries.stopped = err
	panic(turnStopped{})
}

// CheckRead stops the turn if a read of a collection has failed.
func (w *Work) CheckRead(err error) {
	if err != nil {
		w.Stop(CollectionError(err))
	}
}

// CollectionError converts an error of package collection: an exceeded limit is a refusal, and anything else may be
// retried.
func CollectionError(err error) error {
	if collection.IsLimit(err) {
		return wire.TooLarge("%s", err)
	}
	return &wire.UnavailableError{Cause: err}
}

// UsedView returns the turn's view, or nil if it has used no collection.
func (w *Work) UsedView() *collection.View {
	if w.entries == nil {
		return nil
	}
	return w.entries.view
}

// DecodeEntry reads a value into a pointer to a zero value.
func (w *Work) DecodeEntry(name, key string, text []byte, into any) {
	text = w.upgradeEntry(name, key, text)
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	err := strict.Decode(into)
	if err == nil {
		return
	}
	reflect.ValueOf(into).Elem().SetZero()
	var known []byte
	err = json.Unmarshal(text, into)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text may quote the value
		err = fmt.Errorf("the field %q is no %s", codec.FieldPath(into, mismatch.Field), mismatch.Type)
	} else if err == nil {
		known, err = codec.JSON(nil, into)
	}
	if err != nil {
		w.Stop(fmt.Errorf("the entry %.80q of %s cannot be read: %w: if its type has changed, add "+
			"durable.FromEntry", key, name, wire.TextOnly(err)))
	}
	if w.entries.newer == nil {
		w.entries.newer = map[entryID]evolve.Image{}
	}
	w.entries.newer[entryID{name, key}] = evolve.Image{Stored: text, Known: known}
}

// entryProblems has the result of evolve.JSONProblem for each type of value.
var entryProblems sync.Map

// EncodeEntry returns the JSON of the value behind a pointer. It gets the unknown fields of the entry that the turn has
// read, if it equals that or is a changed copy of it.
func (w *Work) EncodeEntry(name, key string, value any, isCopy bool) []byte {
	t := reflect.TypeOf(value).Elem()
	problem, known := entryProblems.Load(t)
	if !known {
		problem = evolve.JSONProblem(t, t.String(), map[reflect.Type]bool{})
		entryProblems.Store(t, problem)
	}
	if problem != "" {
		w.Stop(fmt.Errorf("JSON cannot hold the entries of %s: %s", name, problem))
	}
	text, err := wire.VerifiedJSON(value)
	if err == nil && len(text) <= contract.MaxValue && !contract.IsState(text) {
		err = errors.New("it is not JSON in UTF-8")
	}
	if err != nil {
		w.Stop(fmt.Errorf("an entry of %s cannot be stored: %w", name, err))
	}
	read, hasUnknown := w.entries.newer[entryID{name, key}]
	if !hasUnknown {
		return text
	}
	field := evolve.UnknownField(t, read.Stored, read.Known)
	if field != "" && !isCopy && !bytes.Equal(text, read.Known) {
		w.Stop(fmt.Errorf("the entry %.80q of %s has the field %.60q, which this program does not know: run the "+
			"newer program, or call Update to keep the field or Replace to drop it", key, name, field))
	}
	all := evolve.MergeJSON(t, read.Stored, read.Known, text)
	if !evolve.ReadsAs(t, all, text) {
		w.Stop(evolve.UnknownFieldsError("an entry of " + name))
	}
	if err := evolve.CheckKept(t, read.Stored, read.Known, all); err != nil {
		w.Stop(fmt.Errorf("an entry of %s cannot be stored: %w", name, err))
	}
	return all
}

// DeleteEntry removes an entry of a collection, with its unknown fields.
func (w *Work) DeleteEntry(name, key string) {
	view := w.View(name)
	if contract.IsKey(key) {
		delete(w.entries.newer, entryID{name, key})
		view.Write(contract.Write{Collection: name, Key: key})
	}
}
