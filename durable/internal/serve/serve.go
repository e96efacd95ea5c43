// Package serve runs a kind as a service: code outside the node that keeps nothing between calls. Package
// durable/service adds the transport. It must not import machine, which is the node's side.
//
// A call brings an entity's state as JSON, and a batch of turns, each one run of a handler. They run in order, and one
// that fails is rolled back. The result has each turn's reply and staged work, and the state after the last turn. Only
// the node commits, so it may repeat or discard a call. If a turn reads entries of a collection that the call lacks,
// the result only lists those as its needs, and the node calls again with them.
package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// New returns the service that runs a kind, or an error if the kind cannot be served.
func New(k *program.Kind) (contract.Served, error) {
	if len(k.Events) > 0 {
		return nil, fmt.Errorf("it has events (%s), and a service has none: change the state directly, or compile "+
			"the kind into the node", program.Names(k.Events))
	}
	if err := k.States.CheckJSON(); err != nil {
		return nil, err
	}
	empty, err := codec.JSON(nil, k.NewState())
	if err != nil {
		return nil, fmt.Errorf("JSON cannot hold the state of a new entity: %w", err)
	}
	return &service{kind: k, empty: empty}, nil
}

type service struct {
	kind  *program.Kind
	empty []byte // the state of a new entity
}

// Describe implements contract.Served.
func (v *service) Describe() contract.Description {
	d := contract.Description{V: contract.Version, Name: v.kind.Name, Version: v.kind.States.Version}
	d.Reads = []string{}
	for _, name := range slices.Sorted(maps.Keys(v.kind.Commands)) {
		if v.kind.Commands[name].ReadOnly {
			d.Reads = append(d.Reads, name)
		}
	}
	return d
}

// Commands implements contract.Served.
func (v *service) Commands() []string { return slices.Sorted(maps.Keys(v.kind.Commands)) }

// Effect implements contract.Served.
func (v *service) Effect(ctx context.Context, log *slog.Logger, r *contract.Request) (contract.Answer, error) {
	return RunEffect(ctx, v.kind, log, r)
}

// RunEffect makes one attempt at an effect whose message is JSON. Unlike New, it accepts any kind.
func RunEffect(ctx context.Context, k *program.Kind, log *slog.Logger, r *contract.Request) (contract.Answer, error) {
	effect := k.Effects[r.Name]
	if effect == nil {
		return contract.Answer{}, reason.With(reason.UnknownEffect,
			fmt.Errorf("the kind %s has no effect %q: add durable.Outside", k.Name, r.Name))
	}
	timeout := k.EffectTimeout
	if r.Timeout > 0 && (r.Timeout < timeout.Milliseconds() || timeout == program.DefaultEffectTimeout) {
		timeout = time.Duration(r.Timeout) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ctx = withTrace(contract.WithAttempt(ctx, contract.Attempt{Number: r.Attempt}), r.Traceparent, r.Tracestate)
	ctx = contract.WithLog(ctx, func(context.Context) ([]contract.Entry, error) { return r.Log, nil })
	var value []byte
	err := recovered(log, func() (err error) {
		value, err = effect(ctx, r.Key, wire.JSONCommand(r.Name, wire.OrNull(r.Message)))
		return err
	})
	if err == nil {
		return contract.Answer{Value: value[1:]}, nil
	}
	if refusal := wire.RefusalOf(err); refusal != nil {
		return contract.Answer{Refused: toContract(refusal)}, nil
	}
	return contract.Answer{}, err
}

// Turns implements contract.Served.
func (v *service) Turns(ctx context.Context, log *slog.Logger, typ string, e *contract.Entity, room int,
) (*contract.Result, int) {
	x := &turnContext{Context: ctx, typ: sharding.TypeName(typ), entity: e, log: log}
	b := &batch{service: v, context: x, next: e.Next}
	if err := recovered(log, func() error { return b.load(e) }); err != nil {
		res := contract.Failure("the state cannot be read: " + err.Error())
		if e.Version > v.kind.States.Version { // tells the node to try another replica
			res.Version = v.kind.States.Version
		}
		return res, 0
	}
	res, size := &contract.Result{Turns: make([]contract.Outcome, 0, len(e.Turns))}, 0
	for i := range e.Turns {
		o := b.turn(&e.Turns[i])
		res.Turns = append(res.Turns, o)
		b.next += uint64(len(o.Append))
		b.view.Rollback()
		size += outcomeSize(&o)
		if o.Delete {
			b.changed = false
			break
		}
		// After a turn that does not commit, the state in memory may hold some of its changes.
		last := i == len(e.Turns)-1 || size+len(b.stored)+b.view.NeedBytes() >= room
		if last || (!o.Commits() || b.discard) && recovered(log, b.rollBack) != nil {
			break
		}
	}
	if b.view != nil && b.view.Needs != nil {
		return &contract.Result{Need: b.view.Needs}, b.view.NeedBytes()
	}
	if b.changed {
		res.Version, res.State = v.kind.States.Version, b.stored
	}
	return res, size + len(res.State)
}

// batch is one entity during one call.
type batch struct {
	*service
	context *turnContext
	state   any
	known   []byte // the state after the last turn that commits, as this program writes it
	stored  []byte // the same with the fields that this program does not know; nil: the entity is new
	unknown bool   // there are such fields
	changed bool
	next    uint64 // position in the log

	view    *collection.View // nil until a turn uses a collection
	discard bool             // the last turn was a read, before which the state was migrated
}

// NewView implements program.Source.
func (b *batch) NewView() (*collection.View, error) {
	if b.view == nil {
		b.view = collection.ViewOf(b.context.entity.Collections)
	}
	return b.view, nil
}

// PastEvents implements program.Source. A service has no events.
func (*batch) PastEvents(uint64) ([]program.NumberedEvent, bool, error) { return nil, false, nil }

func (b *batch) rollBack() error {
	b.state = b.kind.NewState()
	if b.stored == nil {
		return nil
	}
	return json.Unmarshal(b.known, b.state)
}

// turn runs one handler and, if its changes count, records the new state.
func (b *batch) turn(t *contract.Turn) (o contract.Outcome) {
	if t.Answer == contract.CheckAnswer {
		return b.check()
	}
	h, err := b.handlerOf(t)
	if err != nil {
		return OutcomeOf(err)
	}
	w := &program.Work{
		Entity:       b.context,
		System:       noAsks{},
		Now:          time.UnixMilli(t.Now).UTC(),
		IsNew:        b.stored == nil,
		Key:          t.Key,
		Nonce:        t.Nonce,
		Kind:         b.kind,
		Source:       b,
		NextPosition: b.next,
		InService:    true,
	}
	w.NoReply, w.AnswerContext = t.Command == "", t.Context
	err = recovered(b.context.log, func() error {
		ctx := withTrace(b.context, t.Traceparent, t.Tracestate)
		reply, err := w.Call(ctx, h, b.state, wire.JSONPayload(wire.OrNull(t.Message)))
		b.discard = h.ReadOnly && w.Migrated
		switch {
		case wire.IsKept(err):
			o.Refused, o.Keep = toContract(cmp.Or(wire.FindRefusal(err), &wire.Refusal{Text: err.Error()})), true
		case err != nil:
			return err
		case len(reply) == 0:
			o.Reply = wire.OrNull(nil)
		default:
			o.Reply = reply[1:]
		}
		if h.ReadOnly && w.HasChanges() {
			return fmt.Errorf("%q is declared with durable.Read, so it can only tell: declare it with durable.On",
				t.Name())
		}
		if err := cmp.Or(w.Err, addWork(&o, w)); err != nil || h.ReadOnly || w.Deleted {
			return err
		}
		if err := b.commitState(w); err != nil {
			return err
		}
		o.Writes = b.view.Commit()
		return nil
	})
	if err != nil {
		return OutcomeOf(err)
	}
	return o
}

// check answers a contract.CheckAnswer, once the state is loaded.
func (b *batch) check() contract.Outcome {
	var stored []byte
	if b.context.entity.Version == b.kind.States.Version {
		stored = b.stored
	}
	unknown, missing := evolve.CompareFields(b.kind.States.Type, stored)
	reply, err := json.Marshal(contract.Fields{Unknown: unknown, Missing: missing})
	if err != nil {
		return OutcomeOf(err)
	}
	return contract.Outcome{Reply: reply}
}

func (b *batch) handlerOf(t *contract.Turn) (program.Handler, error) {
	k, by := b.kind, program.BySender
	switch {
	case t.Answer == contract.UpgradeAnswer:
		return k.UpgradeHandler(), nil
	case t.Alarm != "":
		by = program.ByAlarm
	case t.Answer != "":
		by = program.ByAnswer
	}
	name := t.Name()
	h, known := k.Commands[name]
	for !known && by == program.ByAlarm && strings.Contains(name, ":") { // see Command.AtFor
		name = name[:strings.LastIndexByte(name, ':')]
		h, known = k.Commands[name]
	}
	switch {
	case !known:
		return h, fmt.Errorf("%w: the kind %s has no command %.200q: it has %s", sharding.ErrBadMessage, k.Name,
			t.Name(), k.PublicCommands())
	case by == program.ByAnswer && h.MinCause != program.ByAnswer:
		return h, fmt.Errorf("%w: the command %q takes no answer", sharding.ErrBadMessage, t.Answer)
	}
	return h, k.CheckCause(name, by)
}

// OutcomeOf is the outcome of a turn whose changes are discarded.
func OutcomeOf(err error) contract.Outcome {
	if refusal := wire.RefusalOf(err); refusal != nil {
		return contract.Outcome{Refused: toContract(refusal)}
	}
	if errors.Is(err, sharding.ErrBadMessage) {
		prefix := sharding.ErrBadMessage.Error() + ": " // the node adds it again
		return contract.Outcome{Bad: new(strings.TrimPrefix(err.Error(), prefix))}
	}
	return contract.Outcome{Failed: new(err.Error())}
}

// toContract converts a refusal. The protocol requires a code.
func toContract(e *wire.Refusal) *contract.Refusal {
	return &contract.Refusal{Code: cmp.Or(e.Code, "error"), Text: e.Text}
}

// addWork copies the follow-up work of a turn into its outcome.
func addWork(o *contract.Outcome, w *program.Work) (err error) {
	open := func(payload []byte) (string, json.RawMessage) {
		name, message, failed := wire.ParseCommand(payload)
		if failed != nil || !keeper.HasFormat(payload, sharding.FormatJSON) {
			err = errors.New("a service can only send commands in JSON: use Command.Tell with the Turn itself")
			return "", nil
		}
		return name, message[1:]
	}
	o.Delete, o.Cancel, o.Append, o.Trim = w.Deleted, w.Cancels, w.Appends, w.Trim
	if len(w.Alarms) > 0 {
		o.Alarms = make(map[string]*contract.Alarm, len(w.Alarms))
	}
	for name, a := range w.Alarms { // unordered: a map again
		o.Alarms[name] = nil
		if a != nil {
			_, message := open(a.Payload)
			o.Alarms[name] = &contract.Alarm{At: (a.When-1)/1e6 + 1, Message: message} // rounded up: never early
		}
	}
	for _, s := range w.Sends {
		with := s.Settings()
		if name, message := open(s.Payload); s.Effect != "" {
			o.Effects = append(o.Effects, contract.Effect{
				Name: name, Message: message, Then: s.Then,
				Context: with.ContextJSON(), ID: with.ID, Timeout: with.Timeout, Attempts: with.Attempts,
				RetryDelay: with.RetryDelay,
				Log:        with.LogRange(),
			})
		} else {
			o.Sends = append(o.Sends, contract.Send{
				Type: string(s.Type), ID: s.ID, Command: name, Message: message, Then: s.Then,
				Context: with.ContextJSON(),
			})
		}
	}
	for _, t := range w.Tells {
		name, message := open(t.Payload)
		o.Tells = append(o.Tells, contract.Send{Type: string(t.Type), ID: t.ID, Command: name, Message: message})
	}
	return err
}

// itemOverhead estimates the bytes of an outcome, an alarm or a Send in a response, without its message.
const itemOverhead = 200

// outcomeSize estimates the bytes of an outcome in an answer.
func outcomeSize(o *contract.Outcome) int {
	size := itemOverhead + len(o.Reply) + program.AppendedBytes(o.Append)
	if o.Refused != nil {
		size += len(o.Refused.Text)
	}
	for _, a := range o.Alarms { // unordered: only counts
		if a != nil {
			size += itemOverhead + len(a.Message)
		}
	}
	for _, s := range slices.Concat(o.Sends, o.Tells) {
		size += itemOverhead + len(s.Message) + len(s.Context)
	}
	for _, w := range o.Writes {
		size += program.EntryOverhead + len(w.Collection) + len(w.Key) + len(w.Value)
	}
	for _, e := range o.Effects {
		size += itemOverhead + len(e.Message) + len(e.Context)
	}
	return size
}

// recovered calls the program's code, and turns a panic into an error.
func recovered(log *slog.Logger, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			log.Error("the service panicked", "panic", p, "stack", string(debug.Stack()))
			err = &wire.PanicError{Value: fmt.Sprint(p)}
		}
	}()
	return f()
}

// turnContext is the sharding.Context of a turn in a service. A Turn does not expose the methods that do nothing.
type turnContext struct {
	context.Context
	typ    sharding.TypeName
	entity *contract.Entity
	log    *slog.Logger
}

func (x *turnContext) ID() string { return x.entity.ID }

func (x *turnContext) Type() sharding.TypeName { return x.typ }

func (x *turnContext) Epoch() sharding.Epoch { return sharding.Epoch(x.entity.Epoch) }

func (x *turnContext) Logger() *slog.Logger { return x.log.With("type", x.typ, "id", x.ID()) }

func (*turnContext) Shard() sharding.ShardID { return 0 }

func (*turnContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

func (*turnContext) IsAsk() bool { return true }

func (*turnContext) Later() func(any, error) { return func(any, error) {} }

func (*turnContext) StopSelf() {}

// noAsks is the system of a turn in a service, which cannot reach the cluster.
type noAsks struct{}

var errNoAsks = errors.New("a service cannot ask or start an entity within a turn: use Send, or compile the kind " +
	"into the node")

func (noAsks) AskEntity(context.Context, sharding.TypeName, string, []byte) ([]byte, error) {
	return nil, errNoAsks
}

func (noAsks) TellEntity(sharding.TypeName, string, []byte) error { return errNoAsks }

func (noAsks) StartEntity(context.Context, sharding.TypeName, string) error { return errNoAsks }

// withTrace adds the trace that a node has sent to a service, if any.
func withTrace(ctx context.Context, traceparent, tracestate string) context.Context {
	if traceparent == "" {
		return ctx
	}
	return sharding.WithTrace(ctx, traceparent, tracestate)
}

// load decodes the state of a request, and upgrades an older one.
func (b *batch) load(e *contract.Entity) (err error) {
	b.state, b.known, b.stored = b.kind.NewState(), b.empty, e.State
	switch version := b.kind.States.Version; {
	case e.State == nil:
		return nil
	case e.Version > version || e.Version < b.kind.States.Oldest():
		return fmt.Errorf("it has version %d, and this program knows versions %d to %d", e.Version,
			b.kind.States.Oldest(), version)
	case e.Version < version:
		err = b.upgrade(e)
	default:
		err = json.Unmarshal(e.State, b.state)
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text may quote a value of the state
		return fmt.Errorf("the field %q is no %s: if the type has changed, raise Options.Version and add durable.From",
			codec.FieldPath(b.state, mismatch.Field), mismatch.Type)
	} else if err != nil {
		return err
	}
	b.known, err = wire.CheckedJSON(b.state)
	if err != nil {
		return err
	}
	if e.Version == b.kind.States.Version && !bytes.Equal(b.known, e.State) {
		strict := json.NewDecoder(bytes.NewReader(e.State))
		strict.DisallowUnknownFields()
		b.unknown = strict.Decode(b.kind.NewState()) != nil
	}
	return nil
}

// upgrade passes an older state through the kind's From functions, which take and give CBOR.
func (b *batch) upgrade(e *contract.Entity) error {
	from := b.kind.States.Upgrades[e.Version].From
	old := reflect.New(from).Interface()
	if err := json.Unmarshal(e.State, old); err != nil {
		return err
	}
	encoded, err := codec.Of(from).Encode(nil, old, codec.Stored)
	if err == nil {
		encoded, err = b.kind.States.Upgrade(e.Version, encoded)
	}
	if err == nil {
		b.state, _, err = evolve.ReadAs(b.kind.States.Type, encoded)
	}
	return err
}

// needsState reports whether a turn that has left the state as it was loaded must store it all the same. The turn may
// have set a field to its default, which indexes and feeds see only once it is stored.
func (b *batch) needsState() bool {
	switch {
	case b.changed:
		return false
	case b.stored == nil: // entries are stored only beside a state
		return b.view.Pending() > 0
	}
	return b.context.entity.Version != b.kind.States.Version || evolve.LacksJSON(b.stored, b.known)
}

// commitState encodes the state after a turn, and makes it the one to which a later turn rolls back.
func (b *batch) commitState(w *program.Work) error {
	now, err := wire.VerifiedJSON(b.state)
	if err != nil {
		return fmt.Errorf("the state cannot be kept: %w", err)
	}
	if bytes.Equal(now, b.known) && !b.needsState() {
		return nil
	}
	all := now
	if b.unknown {
		all = evolve.MergeJSON(b.kind.States.Type, b.stored, b.known, now)
		if !evolve.ReadsAs(b.kind.States.Type, all, now) {
			return evolve.UnknownFieldsError("the state")
		}
		if err := evolve.CheckKept(b.kind.States.Type, b.stored, b.known, all); err != nil {
			return err
		}
	}
	if most := max(contract.MaxState, len(b.stored), len(b.known)); len(all) > most { // it may always shrink
		return program.StateTooLarge(w, len(all), most)
	}
	b.known, b.stored, b.changed = now, all, true
	return nil
}
