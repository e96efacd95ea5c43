// Package program holds a user's code without its type parameters. Package durable builds a [Kind], and packages
// machine and serve run it. It imports none of the three, and stores nothing.
//
// A turn is one run of a [Handler]. The caller checks the command's [Cause], fills in a [Work], and calls [Work.Call].
// The handler changes the state in place, and only stages everything else in the Work. The caller commits both if
// Work.Err is nil, and the handler's error is nil or marked by wire.KeepChanges. Otherwise it drops the Work, and
// rebuilds the state.
package program

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Kind is the code and the settings of a kind of entities, which all of them share. A state is an any that holds a
// pointer to the user's type: as generic code, the whole state machine would be compiled again for each such type.
type Kind struct {
	Name          string
	States        evolve.Chain  // the versions of the state's type
	RetryFor      time.Duration // how long idempotency records are kept
	EffectTimeout time.Duration // of one attempt
	History       uint64        // how many events are kept for readers; unrelated to package history
	Commands      map[string]Handler
	Events        map[string]*EventType // empty unless the kind is event-sourced
	Effects       map[string]EffectFunc
	ZeroState     []byte        // the encoded state of a new entity
	Schema        evolve.Schema // of the state
	SchemaID      string        // a short form of Schema and of the types in EntryUpgrades
	FromJSON      func([]byte) (state any, err error)
	Service       bool // a service runs its commands

	Migrate func(ctx context.Context, w *Work, state any) (changed bool) // runs before each handler; may be nil

	EntryUpgrades map[string]EntryUpgrade // by collection

	Hints collection.Hints // the entries that a service's commands read

	warned sync.Map // when Warn has last logged a message for a type
}

// Warn logs a message about an entity, unless it has done so for the type within the hour before now, in ns.
func (k *Kind) Warn(entity sharding.Context, now int64, message string, args ...any) {
	key := [2]string{string(entity.Type()), message}
	last, seen := k.warned.LoadOrStore(key, now)
	if !seen || now-last.(int64) >= int64(time.Hour) && k.warned.CompareAndSwap(key, last, now) {
		entity.Logger().Warn(message, args...)
	}
}

// Handler is the code of one command.
type Handler struct {
	ReadOnly bool
	MinCause Cause          // the least trusted cause that may run it
	Direct   *DirectChanges // nil if it only reads
	Run      HandlerFunc
}

// HandlerFunc runs a command on a state. It takes the message as a payload, and returns the reply in the same format.
type HandlerFunc = func(ctx context.Context, w *Work, state any, message []byte) ([]byte, error)

// NewState returns the zero state.
func (k *Kind) NewState() any { return reflect.New(k.States.Type).Interface() }

// Register adds a command or an effect under a name that must be new. what names it in errors.
func Register[V any](what string, all map[string]V, name string, v V) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("%s has a name of %d characters: want 1 to %d", what, len(name), maxName)
	}
	if _, twice := all[name]; twice {
		return fmt.Errorf("%s %q is there twice", what, name)
	}
	all[name] = v
	return nil
}

// Finish checks a kind to which all handlers have been added, and derives its remaining fields.
func (k *Kind) Finish() error {
	_, k.Service = k.NewState().(*keeper.ServiceState)
	if k.PublicCommands() == "" && !k.Service {
		return fmt.Errorf("it has no command that others may send: add durable.On")
	}
	if (k.Migrate != nil || len(k.EntryUpgrades) > 0) && len(k.Events) > 0 {
		return ErrCollectionsOfEvents
	}
	if err := cmp.Or(k.States.Check(), k.checkEvents(), k.addHistory()); err != nil {
		return err
	}
	k.Schema = evolve.SchemaOf(k.States.Version, codec.Of(k.States.Type))
	k.SchemaID = fmt.Sprintf("%.8x", sha256.Sum256(append(k.entrySchema(), k.Schema...)))
	var err error
	k.ZeroState, err = k.Encode(k.NewState())
	return err
}

// ErrCollectionsOfEvents is the error for an event-sourced kind that uses collections.
var ErrCollectionsOfEvents = errors.New("a kind with events has no collections, since its events would not explain " +
	"them: keep the data in the state, or use a kind without events")

// DefaultEffectTimeout is the default of durable.Options.EffectTimeout.
const DefaultEffectTimeout = time.Minute

// EffectFunc makes one attempt at an effect. key is the same for all attempts.
type EffectFunc = func(ctx context.Context, key string, payload []byte) ([]byte, error)

// Encode returns the encoding of a state, to compare it with another one. It fails for a state that cannot be stored,
// since that may differ from another with the same bytes. Two such states occur without ever being stored, and are
// encoded all the same: the zero state, and one that was built by replaying events.
func (k *Kind) Encode(s any) ([]byte, error) {
	b, err := wire.EncodeValue(s, codec.Stored)
	if err != nil && (len(k.Events) > 0 || IsZero(s)) {
		return wire.EncodeValue(s, codec.Unchecked)
	}
	return b, err
}

// IsZero reports whether a state has its type's zero value.
func IsZero(state any) bool { return reflect.ValueOf(state).Elem().IsZero() }

// IsCurrentVersion reports whether the row of a state needs no conversion.
func (k *Kind) IsCurrentVersion(row []byte) bool {
	version, _, err := rows.ParseVersioned(row)
	return err == nil && version == k.States.Version
}

// DirectChanges tracks whether a command of an event-sourced kind changes the state without an event.
type DirectChanges struct {
	Runs atomic.Uint64 // of the command, in this process
	Seen atomic.Bool   // it has done so
}

// StoredJSON rebuilds a state from its rows, and returns it as JSON.
func (k *Kind) StoredJSON(s keeper.Stored) (version int, text []byte, err error) {
	state := k.NewState()
	if s.State != nil {
		state, _, err = k.States.Decode(s.State)
		if err != nil {
			return 0, nil, err
		}
	}
	for _, r := range s.Events {
		number, h, err := DecodeEvent(r)
		if err == nil {
			err = k.Replay(state, h)
		}
		if err != nil {
			return 0, nil, fmt.Errorf("event %d: %w", number, err)
		}
	}
	return k.StateJSON(state)
}

// StateJSON returns a state as one line of JSON. That of a compiled-in kind always has the present version.
func (k *Kind) StateJSON(state any) (version int, text []byte, err error) {
	if s, ok := state.(*keeper.ServiceState); ok {
		return s.Version, contract.OneLine(s.JSON), nil
	}
	text, err = codec.JSON(nil, state)
	return k.States.Version, text, err
}

// Format returns the value of the row rows.KeyFormat.
func (k *Kind) Format() byte {
	if k.Service {
		return rows.ServiceFormat
	}
	return rows.BatchFormat
}

// maxName is how long the name of a command may be.
const maxName = 200

// Names lists the keys of a map, for an error.
func Names[V any](m map[string]V) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

// Any client can send any message, but an entity must be able to trust some commands, such as the one that reports a
// payment. So each command has a minimum cause.

// Cause is why a command runs. A higher one is more trusted.
type Cause uint8

const (
	BySender Cause = iota // somebody has sent it
	ByAlarm               // the entity itself has set an alarm
	ByAnswer              // the entity itself has sent or started something, and this is the answer
)

// CheckCause returns an error if a cause may not run a command.
func (k *Kind) CheckCause(name string, by Cause) error {
	least := k.Commands[name].MinCause
	if by >= least {
		return nil
	}
	from := "by an alarm or as an answer"
	if least == ByAnswer {
		from = "as the answer to something that it has sent or started"
	}
	return reason.With(reason.InternalCommand, fmt.Errorf("%w: %s %q, %s: others may send %s", sharding.ErrBadMessage,
		reason.InternalCommandText, name, from, k.PublicCommands()))
}

// PublicCommands lists the commands that anybody may send.
func (k *Kind) PublicCommands() string {
	all := maps.Clone(k.Commands)
	maps.DeleteFunc(all, func(_ string, h Handler) bool { return h.MinCause > BySender })
	return Names(all)
}

// checkSend returns an error if a Send or an effect could never be carried out, or its answer never be handled.
func (k *Kind) checkSend(s *delivery.Item) error {
	if s.Effect == "" {
		if err := CheckReceiver(s.Type, s.ID, len(s.Payload)); err != nil {
			return err
		}
	} else if k.Effects[s.Effect] == nil {
		return fmt.Errorf("the kind %s has no effect %q: add durable.Outside", k.Name, s.Effect)
	}
	if s.Then != "" && k.Commands[s.Then].MinCause != ByAnswer {
		return fmt.Errorf("the kind %s has no command %q that takes an answer: add durable.On", k.Name, s.Then)
	}
	return nil
}

// CheckReceiver refuses a message that could never be delivered.
func CheckReceiver(t sharding.TypeName, id string, size int) error {
	switch err := sharding.CheckEntityID(id); {
	case t == "":
		return wire.NewRefusal(delivery.CodeBadMessage, "the receiver has no type: make the Ref with Type.Ref")
	case err != nil:
		return &wire.Refusal{
			Code: delivery.CodeBadMessage, Text: fmt.Sprintf("the receiver of type %s is invalid: %v", t, err),
		}
	case size > delivery.MaxSendBytes:
		return wire.TooLarge("the message to %s/%s has %d bytes, and a Send can have "+
			"%d: send less at a time", t, id, size, delivery.MaxSendBytes)
	}
	return nil
}

// CheckAlarm returns an error if an alarm could not run a command.
func (k *Kind) CheckAlarm(name string) error {
	h, there := k.Commands[name]
	switch {
	case !there:
		return fmt.Errorf("the kind %s has no command %q for an alarm: add durable.Internal", k.Name, name)
	case h.MinCause > ByAlarm:
		return fmt.Errorf("the command %q takes an answer, so an alarm cannot run it: use another command", name)
	}
	return nil
}
