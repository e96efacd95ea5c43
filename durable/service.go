package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// A service's entity is an entity[keeper.ServiceState] with a single handler. That handler calls the service, and
// repeats its outcome on the Turn. Idempotency keys, alarms, Sends and effects are therefore the same code as for a
// compiled-in kind. The call changes nothing, so it may be abandoned or repeated.

// remote is what such an entity has in addition.
type remote struct {
	service contract.Service
	id      string
	pause   pause
}

// serviceClient has the methods that call an entity's service. Those that batch or pause do nothing for a compiled-in
// kind.
type serviceClient struct{ *entity }

func (e *entity) client() serviceClient { return serviceClient{e} }

// decision is the outcome of a turn, and the state to store with it.
type decision struct {
	outcome *contract.Outcome
	state   keeper.ServiceState // zero: unchanged
	writes  []contract.Write    // of this turn and the earlier ones of its call
	release string
	span    keeper.Span // of a turn in a batch; may be nil
}

// attach connects the entity of a service to its code.
func (sc serviceClient) attach(ctx sharding.Context) error {
	if !sc.kind.service {
		return nil
	}
	service := sc.host.Service()
	if service == nil {
		return errors.New("the runtime has no service for the type")
	}
	sc.remote = &remote{service: service, id: ctx.ID()}
	return nil
}

func (e *entity) serviceState() *keeper.ServiceState { return e.state.(*keeper.ServiceState) }

// unavailable is the error of a turn that was not run, because its service could not be called.
type unavailable struct{ cause error }

func (u *unavailable) Error() string { return u.cause.Error() }
func (*unavailable) Unwrap() error   { return sharding.ErrUnavailable }

// serviceHandler returns the handler that has the service run a command.
func (sc serviceClient) serviceHandler(ctx sharding.Context, name string, c call) (h handler, err error) {
	if c.read || c.automatic {
		switch d, err := sc.remote.service.Describe(ctx); {
		case err == nil:
			h.reads = slices.Contains(d.Reads, name)
		case c.decision == nil: // otherwise the service has answered already
			return h, &unavailable{err}
		}
	}
	h.do = func(turnCtx context.Context, w *work, _ any, message []byte) ([]byte, error) {
		w.sameState = true
		d := c.decision
		if d == nil {
			turn, err := sc.turnOf(name, message, c)
			if err != nil {
				return nil, err
			}
			if w.trace != "" {
				turn.Traceparent, turn.Tracestate = sharding.TraceOf(turnCtx)
			}
			result, err := sc.callService(ctx, []contract.Turn{turn})
			if err != nil {
				return nil, err
			}
			d = &decisionsOf(result)[0]
		}
		return sc.follow(w, d, c.read)
	}
	return h, nil
}

// turnOf converts a command for the service.
func (sc serviceClient) turnOf(name string, message []byte, c call) (t contract.Turn, err error) {
	t = contract.Turn{Message: message[1:], Now: sc.meta.Now / int64(time.Millisecond), Key: c.key}
	switch c.cause {
	case bySender:
		t.Command = name
	case byAlarm:
		t.Alarm = name
	case byAnswer:
		t.Answer, t.Context = name, c.context
	}
	switch {
	case !utf8.ValidString(sc.remote.id):
		err = errors.New("the id of a service's entity must be UTF-8")
	case name == "" || len(name) > contract.MaxName || !utf8.ValidString(name):
		err = fmt.Errorf("the name of a command must be 1 to %d bytes of UTF-8", contract.MaxName)
	case keeper.HasFormat(message, sharding.FormatCodec):
		t.Message, err = codec.ToJSON(t.Message)
	case !utf8.Valid(t.Message):
		err = errors.New("the message must be UTF-8")
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	}
	return t, err
}

// callService runs the first turns, with as many calls as they need to get their entries.
func (sc serviceClient) callService(ctx sharding.Context, turns []contract.Turn) (result *contract.Result, err error) {
	if err := sc.reverting(); err != nil {
		return nil, err
	}
	s := sc.serviceState()
	request := &contract.Entity{
		ID: sc.remote.id, Epoch: uint64(ctx.Epoch()), Version: s.Version, State: s.JSON, Turns: turns,
		Next: sc.nextPosition(),
	}
	call := func(r *contract.Entity) (*contract.Result, error) { return sc.remote.service.Turns(ctx, r) }
	if sc.collections.catalog == nil {
		result, err = call(request)
	} else {
		result, err = collection.Call(sc.entryStore(), &sc.kind.hints, *request, call)
	}
	switch {
	case err == nil && result.Need != nil:
		return contract.Failure(`the service has answered with "need" for an entity without entries`), nil
	case err == nil:
		return result, nil
	case !collection.IsLimit(err):
		return nil, &unavailable{err}
	case turns[0].Command == "": // a refusal would discard the alarm or the answer
		return contract.Failure(err.Error()), nil
	}
	return &contract.Result{Turns: []contract.Outcome{outcomeOf(entriesError(err))}}, nil
}

// decisionsOf gives the new state to the last turn that commits, since the states before it are not known. That turn
// also gets all writes, so that the history never pairs a state with the entries of another.
func decisionsOf(result *contract.Result) []decision {
	decisions, last := make([]decision, len(result.Turns)), -1
	var writes []contract.Write
	for i := range decisions {
		writes = append(writes, result.Turns[i].Writes...)
		decisions[i].release = result.Release
		decisions[i].outcome = &result.Turns[i]
		if result.Turns[i].Commits() {
			last = i
		}
	}
	if last >= 0 && result.State != nil {
		decisions[last].state = keeper.ServiceState{Version: result.Version, JSON: result.State}
	}
	if len(writes) > 0 && !result.Turns[last].Delete {
		decisions[last].writes = collection.Latest(writes)
	}
	return decisions
}

// follow does on a Turn what the service has decided.
func (sc serviceClient) follow(w *work, d *decision, read bool) (reply []byte, err error) {
	o := d.outcome
	switch {
	case o.Bad != nil:
		return nil, fmt.Errorf("%w: %s", sharding.ErrBadMessage, shorten(*o.Bad, maxErrorText))
	case o.Failed != nil:
		return nil, errors.New("the turn has failed: " + shorten(*o.Failed, maxErrorText))
	case read && o.HasWork():
		return nil, errors.New("the service describes the command as a read, and so it must not delete the entity, " +
			"change its log or collections, or start alarms, Sends or effects")
	case o.Refused != nil:
		err = newRefusal(o.Refused.Code, shorten(o.Refused.Text, batchBytes))
		if !o.Keep || read {
			return nil, err
		}
		err = keepChanges(err)
	default:
		reply = jsonPayload(o.Reply)
	}
	if read {
		return reply, nil
	}
	queueWork(w, o)
	w.deleted, w.release, w.writes = o.Delete, d.release, d.writes
	w.fail(cmp.Or(sc.checkDecision(w, d), sc.checkAlarms(w)))
	if w.err != nil {
		return reply, err
	}
	if d.state.JSON != nil && !o.Delete {
		w.sameState = false
		*sc.serviceState() = keeper.ServiceState{Version: d.state.Version, JSON: slices.Clone(d.state.JSON)}
	}
	return reply, err
}

// checkDecision refuses what could never be stored or delivered.
func (sc serviceClient) checkDecision(w *work, d *decision) error {
	stored := sc.serviceState()
	most := contract.StateLimit(stored.Version, stored.JSON, d.state.Version)
	if size := len(d.state.JSON); size > most && !d.outcome.Delete {
		return refuseLargeState(w, size, most)
	}
	if err := checkAppends(w, d.outcome.Append); err != nil {
		return err
	}
	for _, sends := range [...][]contract.Send{d.outcome.Sends, d.outcome.Tells} {
		for _, s := range sends {
			size := len(jsonCommand(s.Command, nil)) + len(s.Message)
			if err := checkReceiver(sharding.TypeName(s.Type), s.ID, size); err != nil {
				return err
			}
		}
	}
	return nil
}

func queueWork(w *work, o *contract.Outcome) {
	w.cancels, w.appends, w.trim = o.Cancel, o.Append, o.Trim
	if len(o.Alarms) > 0 {
		w.alarms = make(map[string]*alarm, len(o.Alarms))
	}
	for name, a := range o.Alarms { // unordered: a map again
		w.alarms[name] = nil
		if a != nil {
			w.alarms[name] = &alarm{When: nanos(time.UnixMilli(a.At)), Payload: jsonCommand(name, a.Message)}
		}
	}
	for _, s := range o.Sends {
		payload := jsonCommand(s.Command, s.Message)
		w.sends = append(w.sends, &sending{
			Type: sharding.TypeName(s.Type), ID: s.ID, Payload: payload, Then: s.Then,
			Options: options{Context: string(s.Context)}.orNil(),
		})
	}
	for _, f := range o.Effects {
		w.sends = append(w.sends, &sending{
			Effect: f.Name, Payload: jsonCommand(f.Name, f.Message), Then: f.Then, Options: optionsOf(f),
		})
	}
	for _, s := range o.Tells {
		payload := jsonCommand(s.Command, s.Message)
		w.tells = append(w.tells, sharding.Tell{Type: sharding.TypeName(s.Type), ID: s.ID, Payload: payload})
	}
}

// effect makes one attempt at an effect. It runs outside of the entity, and reads only fields that never change.
func (r *remote) effect(ctx context.Context, key string, payload []byte) ([]byte, error) {
	name, message, err := openCommand(payload)
	if err != nil {
		return nil, err
	}
	switch a, err := r.service.Effect(ctx, r.id, name, message[1:], key); {
	case err != nil:
		return nil, onTheWay(err) // the log may be too large
	case a.Refused != nil:
		// The runtime may relay it.
		return nil, onTheWay(newRefusal(a.Refused.Code, shorten(a.Refused.Text, batchBytes)))
	default:
		return jsonPayload(a.Value), nil
	}
}

func jsonPayload(value []byte) []byte {
	return append(append(make([]byte, 0, 1+len(value)), byte(sharding.FormatJSON)), value...)
}

// jsonCommand puts a name before a message in JSON.
func jsonCommand(name string, message []byte) []byte {
	b := append(make([]byte, 0, len(name)+len(message)+6), byte(sharding.FormatJSON), '{')
	return append(append(append(contract.AppendString(b, name), ':'), message...), '}')
}
