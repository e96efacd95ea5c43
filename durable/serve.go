package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// This file runs a kind's handlers as the code of a service, for package durable/service. The state comes with each
// request, and the node keeps everything.

// newServed returns the service that runs a kind, or an error if the kind cannot be served.
func newServed(k *kind) (contract.Served, error) {
	if len(k.events) > 0 {
		return nil, fmt.Errorf("it has events (%s), and a service has none: change the state directly, or compile "+
			"the kind into the node", names(k.events))
	}
	if err := k.states.fitsJSON(); err != nil {
		return nil, err
	}
	empty, err := codec.JSON(nil, k.newState())
	if err != nil {
		return nil, fmt.Errorf("JSON cannot hold the state of a new entity: %w", err)
	}
	return &served{kind: k, empty: empty}, nil
}

type served struct {
	kind  *kind
	empty []byte // the state of a new entity
}

// Describe implements contract.Served.
func (v *served) Describe() contract.Description {
	d := contract.Description{V: contract.Version, Name: v.kind.name, Version: v.kind.states.version}
	d.Reads = []string{}
	for _, name := range slices.Sorted(maps.Keys(v.kind.commands)) {
		if v.kind.commands[name].reads {
			d.Reads = append(d.Reads, name)
		}
	}
	return d
}

// Commands implements contract.Served.
func (v *served) Commands() []string { return slices.Sorted(maps.Keys(v.kind.commands)) }

// Effect implements contract.Served.
func (v *served) Effect(ctx context.Context, log *slog.Logger, r *contract.Request) (contract.Answer, error) {
	return runEffect(ctx, v.kind, log, r)
}

// runEffect makes one attempt at an effect whose message is JSON. Unlike New, it accepts any kind.
func runEffect(ctx context.Context, k *kind, log *slog.Logger, r *contract.Request) (contract.Answer, error) {
	effect := k.effects[r.Name]
	if effect == nil {
		return contract.Answer{}, fmt.Errorf("the kind %s has no effect %q: add durable.Outside", k.name, r.Name)
	}
	timeout := k.tryFor
	if r.Timeout > 0 && (r.Timeout < timeout.Milliseconds() || timeout == defaultEffectTimeout) {
		timeout = time.Duration(r.Timeout) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ctx = withTrace(contract.WithAttempt(ctx, contract.Attempt{Number: r.Attempt}), r.Traceparent, r.Tracestate)
	ctx = contract.WithLog(ctx, func(context.Context) ([]contract.Entry, error) { return r.Log, nil })
	var value []byte
	err := recovered(log, func() (err error) {
		value, err = effect(ctx, r.Key, jsonCommand(r.Name, orNull(r.Message)))
		return err
	})
	if err == nil {
		return contract.Answer{Value: value[1:]}, nil
	}
	if refusal := refusalOf(err); refusal != nil {
		return contract.Answer{Refused: servedRefusal(refusal)}, nil
	}
	return contract.Answer{}, err
}

// Turns implements contract.Served.
func (v *served) Turns(ctx context.Context, log *slog.Logger, typ string, e *contract.Entity, room int,
) (*contract.Result, int) {
	x := &servedContext{Context: ctx, typ: sharding.TypeName(typ), entity: e, log: log}
	b := &servedBatch{served: v, context: x, next: e.Next}
	if err := recovered(log, func() error { return b.load(e) }); err != nil {
		res := contract.Failure("the state cannot be read: " + err.Error())
		if e.Version > v.kind.states.version { // tells the node to try another replica
			res.Version = v.kind.states.version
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
		// After a turn that is not kept, the state in memory may hold some of its changes.
		last := i == len(e.Turns)-1 || size+len(b.stored)+b.view.NeedBytes() >= room
		if last || (!o.Commits() || b.discard) && recovered(log, b.undo) != nil {
			break
		}
	}
	if b.view != nil && b.view.Needs != nil {
		return &contract.Result{Need: b.view.Needs}, b.view.NeedBytes()
	}
	if b.changed {
		res.Version, res.State = v.kind.states.version, b.stored
	}
	return res, size + len(res.State)
}

// servedBatch is one entity during one call.
type servedBatch struct {
	*served
	context *servedContext
	state   any
	known   []byte // the state after the last kept turn, as this program writes it
	stored  []byte // the same with the fields that this program does not know; nil: the entity is new
	unknown bool   // there are such fields
	changed bool
	next    uint64 // position in the log

	view    *collection.View // nil until a turn uses a collection
	discard bool             // the last turn was a read, before which the state was migrated
}

func (b *servedBatch) newView() (*collection.View, error) {
	if b.view == nil {
		b.view = collection.ViewOf(b.context.entity.Collections)
	}
	return b.view, nil
}

// pastEvents implements program.Source. A service has no events.
func (*servedBatch) pastEvents(uint64) ([]happenedAt, bool, error) { return nil, false, nil }

func (b *servedBatch) undo() error {
	b.state = b.kind.newState()
	if b.stored == nil {
		return nil
	}
	return json.Unmarshal(b.known, b.state)
}

// turn runs one handler and, if its changes count, records the new state.
func (b *servedBatch) turn(t *contract.Turn) (o contract.Outcome) {
	h, err := b.handlerOf(t)
	if err != nil {
		return outcomeOf(err)
	}
	w := &work{
		entity:    b.context,
		system:    noAsks{},
		now:       time.UnixMilli(t.Now).UTC(),
		isNew:     b.stored == nil,
		key:       t.Key,
		kind:      b.kind,
		source:    b,
		next:      b.next,
		inService: true,
	}
	w.noReply, w.context = t.Command == "", t.Context
	err = recovered(b.context.log, func() error {
		ctx := withTrace(b.context, t.Traceparent, t.Tracestate)
		reply, err := w.call(ctx, h, b.state, jsonPayload(orNull(t.Message)))
		b.discard = h.reads && w.migrated
		switch {
		case isKept(err):
			o.Refused, o.Keep = servedRefusal(cmp.Or(findRefusal(err), &refusalError{Text: err.Error()})), true
		case err != nil:
			return err
		case len(reply) == 0:
			o.Reply = orNull(nil)
		default:
			o.Reply = reply[1:]
		}
		if h.reads && w.keeps() {
			return fmt.Errorf("%q is declared with durable.Read, so it can only tell: declare it with durable.On",
				t.Name())
		}
		if err := cmp.Or(w.err, addWork(&o, w)); err != nil || h.reads || w.deleted {
			return err
		}
		if err := b.record(w); err != nil {
			return err
		}
		o.Writes = b.view.Commit()
		return nil
	})
	if err != nil {
		return outcomeOf(err)
	}
	return o
}

func (b *servedBatch) handlerOf(t *contract.Turn) (handler, error) {
	k, by := b.kind, bySender
	switch {
	case t.Alarm != "":
		by = byAlarm
	case t.Answer != "":
		by = byAnswer
	}
	name := t.Name()
	h, known := k.commands[name]
	for !known && by == byAlarm && strings.Contains(name, ":") { // see Command.AtFor
		name = name[:strings.LastIndexByte(name, ':')]
		h, known = k.commands[name]
	}
	switch {
	case !known:
		return h, fmt.Errorf("%w: the kind %s has no command %.200q: it has %s", sharding.ErrBadMessage, k.name,
			t.Name(), k.open())
	case by == byAnswer && h.least != byAnswer:
		return h, fmt.Errorf("%w: the command %q takes no answer", sharding.ErrBadMessage, t.Answer)
	}
	return h, k.allows(name, by)
}

// outcomeOf is the outcome of a turn whose changes are discarded.
func outcomeOf(err error) contract.Outcome {
	if refusal := refusalOf(err); refusal != nil {
		return contract.Outcome{Refused: servedRefusal(refusal)}
	}
	if errors.Is(err, sharding.ErrBadMessage) {
		prefix := sharding.ErrBadMessage.Error() + ": " // the node adds it again
		return contract.Outcome{Bad: new(strings.TrimPrefix(err.Error(), prefix))}
	}
	return contract.Outcome{Failed: new(err.Error())}
}

// servedRefusal converts a refusal. The protocol requires a code.
func servedRefusal(e *refusalError) *contract.Refusal {
	return &contract.Refusal{Code: cmp.Or(e.Code, "error"), Text: e.Text}
}

// addWork copies the follow-up work of a turn into its outcome.
func addWork(o *contract.Outcome, w *work) (err error) {
	open := func(payload []byte) (string, json.RawMessage) {
		name, message, failed := openCommand(payload)
		if failed != nil || !keeper.HasFormat(payload, sharding.FormatJSON) {
			err = errors.New("a service can only send commands in JSON: use Command.Tell with the Turn itself")
			return "", nil
		}
		return name, message[1:]
	}
	o.Delete, o.Cancel, o.Append, o.Trim = w.deleted, w.cancels, w.appends, w.trim
	if len(w.alarms) > 0 {
		o.Alarms = make(map[string]*contract.Alarm, len(w.alarms))
	}
	for name, a := range w.alarms { // unordered: a map again
		o.Alarms[name] = nil
		if a != nil {
			_, message := open(a.Payload)
			o.Alarms[name] = &contract.Alarm{At: (a.When-1)/1e6 + 1, Message: message} // rounded up: never early
		}
	}
	for _, s := range w.sends {
		with := s.options()
		if name, message := open(s.Payload); s.Effect != "" {
			o.Effects = append(o.Effects, contract.Effect{
				Name: name, Message: message, Then: s.Then,
				Context: with.context(), ID: with.ID, Timeout: with.Timeout, Attempts: with.Attempts,
				Log: with.logRange(),
			})
		} else {
			o.Sends = append(o.Sends, contract.Send{
				Type: string(s.Type), ID: s.ID, Command: name, Message: message, Then: s.Then, Context: with.context(),
			})
		}
	}
	for _, t := range w.tells {
		name, message := open(t.Payload)
		o.Tells = append(o.Tells, contract.Send{Type: string(t.Type), ID: t.ID, Command: name, Message: message})
	}
	return err
}

// outcomeSize estimates the bytes of an outcome in an answer.
func outcomeSize(o *contract.Outcome) int {
	size := itemSize + len(o.Reply) + appendedBytes(o.Append)
	if o.Refused != nil {
		size += len(o.Refused.Text)
	}
	for _, a := range o.Alarms { // unordered: only counts
		if a != nil {
			size += itemSize + len(a.Message)
		}
	}
	for _, s := range slices.Concat(o.Sends, o.Tells) {
		size += itemSize + len(s.Message) + len(s.Context)
	}
	for _, w := range o.Writes {
		size += entryOverhead + len(w.Collection) + len(w.Key) + len(w.Value)
	}
	for _, e := range o.Effects {
		size += itemSize + len(e.Message) + len(e.Context)
	}
	return size
}

// encodeFrom encodes a command that is sent through s: in JSON if s is the turn of a service.
func encodeFrom[M any](s sharding.System, name string, m M) ([]byte, error) {
	if t, ok := s.(*Turn); ok && t.on.inService {
		return encodeJSONCommand(name, m)
	}
	return encodeMessage(name, m)
}

func encodeJSONCommand[M any](name string, m M) ([]byte, error) {
	body, err := verifiedJSON(&m)
	if err != nil {
		return nil, fmt.Errorf("the message of %s cannot be encoded: %w", name, err)
	}
	return jsonCommand(name, body), nil
}

// orNull returns the message of a request, which may be absent.
func orNull(message json.RawMessage) json.RawMessage {
	if len(message) == 0 {
		return json.RawMessage("null")
	}
	return message
}

// recovered calls the program's code, and turns a panic into an error.
func recovered(log *slog.Logger, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			log.Error("the service panicked", "panic", p, "stack", string(debug.Stack()))
			err = &panicError{fmt.Sprint(p)}
		}
	}()
	return f()
}

// servedContext is the sharding.Context of a turn in a service. A Turn does not expose the methods that do nothing.
type servedContext struct {
	context.Context
	typ    sharding.TypeName
	entity *contract.Entity
	log    *slog.Logger
}

func (x *servedContext) ID() string                            { return x.entity.ID }
func (x *servedContext) Type() sharding.TypeName               { return x.typ }
func (x *servedContext) Epoch() sharding.Epoch                 { return sharding.Epoch(x.entity.Epoch) }
func (x *servedContext) Logger() *slog.Logger                  { return x.log.With("type", x.typ, "id", x.ID()) }
func (*servedContext) Shard() sharding.ShardID                 { return 0 }
func (*servedContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }
func (*servedContext) IsAsk() bool                             { return true }
func (*servedContext) Later() func(any, error)                 { return func(any, error) {} }
func (*servedContext) StopSelf()                               {}

// noAsks is the system of a turn in a service, which cannot reach the cluster.
type noAsks struct{}

var errNoAsks = errors.New("a service cannot ask or start an entity within a turn: use Send, or compile the kind " +
	"into the node")

func (noAsks) AskEntity(context.Context, sharding.TypeName, string, []byte) ([]byte, error) {
	return nil, errNoAsks
}
func (noAsks) TellEntity(sharding.TypeName, string, []byte) error           { return errNoAsks }
func (noAsks) StartEntity(context.Context, sharding.TypeName, string) error { return errNoAsks }
