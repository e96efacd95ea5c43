package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/serve"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// A service's entity has a keeper.ServiceState, and a single handler. That handler calls the service, and
// stages its outcome. Idempotency keys, alarms, Sends and effects are therefore the same code as for a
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
	if !sc.kind.Service {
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

// serviceHandler returns the handler that has the service run a command.
func (sc serviceClient) serviceHandler(ctx sharding.Context, name string, c call) (h program.Handler, err error) {
	if c.read || c.automatic {
		switch d, err := sc.remote.service.Describe(ctx); {
		case err == nil:
			h.ReadOnly = slices.Contains(d.Reads, name)
		case c.decision == nil: // otherwise the service has answered already
			return h, &wire.UnavailableError{Cause: err}
		}
	}
	h.Run = func(turnCtx context.Context, w *program.Work, _ any, message []byte) ([]byte, error) {
		w.SameState = true
		d := c.decision
		if d == nil {
			turn, err := sc.turnOf(name, message, c)
			if err != nil {
				return nil, err
			}
			if w.Trace != "" {
				turn.Traceparent, turn.Tracestate = sharding.TraceOf(turnCtx)
			}
			result, err := sc.callService(ctx, []contract.Turn{turn})
			if err != nil {
				return nil, err
			}
			d = &decisionsOf(result)[0]
		}
		return sc.stageDecision(w, d, c.read)
	}
	return h, nil
}

// turnOf converts a command for the service.
func (sc serviceClient) turnOf(name string, message []byte, c call) (t contract.Turn, err error) {
	t = contract.Turn{Message: message[1:], Now: sc.meta.Now / int64(time.Millisecond), Key: c.key}
	switch c.cause {
	case program.BySender:
		t.Command = name
	case program.ByAlarm:
		t.Alarm = name
	case program.ByAnswer:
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
		result, err = collection.Call(sc.entryStore(), &sc.kind.Hints, *request, call)
	}
	switch {
	case err == nil && result.Need != nil:
		return contract.Failure(`the service has answered with "need" for an entity without entries`), nil
	case err == nil:
		return result, nil
	case !collection.IsLimit(err):
		return nil, &wire.UnavailableError{Cause: err}
	case turns[0].Command == "": // a refusal would discard the alarm or the answer
		return contract.Failure(err.Error()), nil
	}
	return &contract.Result{Turns: []contract.Outcome{serve.OutcomeOf(program.CollectionError(err))}}, nil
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

// stageDecision stages what the service has decided, as a compiled-in handler would.
func (sc serviceClient) stageDecision(w *program.Work, d *decision, read bool) (reply []byte, err error) {
	o := d.outcome
	switch {
	case o.Bad != nil:
		err = fmt.Errorf("%w: %s", sharding.ErrBadMessage, wire.Truncate(*o.Bad, wire.MaxErrorText))
		code := reason.ParseReply(err.Error()) // an outcome has no code
		return nil, reason.With(code, err)
	case o.Failed != nil:
		return nil, errors.New("the turn has failed: " + wire.Truncate(*o.Failed, wire.MaxErrorText))
	case read && o.HasWork():
		return nil, errors.New("the service describes the command as a read, and so it must not delete the entity, " +
			"change its log or collections, or start alarms, Sends or effects")
	case o.Refused != nil:
		err = wire.NewRefusal(o.Refused.Code, wire.Truncate(o.Refused.Text, delivery.MaxBatchBytes))
		if !o.Keep || read {
			return nil, err
		}
		err = wire.KeepChanges(err)
	default:
		reply = wire.JSONPayload(o.Reply)
	}
	if read {
		return reply, nil
	}
	queueWork(w, o)
	w.Deleted, w.Release, w.Writes = o.Delete, d.release, d.writes
	w.Fail(cmp.Or(sc.checkDecision(w, d), sc.checkAlarms(w)))
	if w.Err != nil {
		return reply, err
	}
	if d.state.JSON != nil && !o.Delete {
		w.SameState, w.Upgraded = false, sc.hasStateRow() && d.state.Version > sc.serviceState().Version
		*sc.serviceState() = keeper.ServiceState{Version: d.state.Version, JSON: slices.Clone(d.state.JSON)}
	}
	return reply, err
}

// checkDecision refuses what could never be stored or delivered.
func (sc serviceClient) checkDecision(w *program.Work, d *decision) error {
	stored := sc.serviceState()
	most := contract.StateLimit(stored.Version, stored.JSON, d.state.Version)
	if size := len(d.state.JSON); size > most && !d.outcome.Delete {
		return program.StateTooLarge(w, size, most)
	}
	if err := checkAppends(w, d.outcome.Append); err != nil {
		return err
	}
	for _, sends := range [...][]contract.Send{d.outcome.Sends, d.outcome.Tells} {
		for _, s := range sends {
			size := len(wire.JSONCommand(s.Command, nil)) + len(s.Message)
			if err := program.CheckReceiver(sharding.TypeName(s.Type), s.ID, size); err != nil {
				return err
			}
		}
	}
	return nil
}

func queueWork(w *program.Work, o *contract.Outcome) {
	w.Cancels, w.Appends, w.Trim = o.Cancel, o.Append, o.Trim
	if len(o.Alarms) > 0 {
		w.Alarms = make(map[string]*program.Alarm, len(o.Alarms))
	}
	for name, a := range o.Alarms { // unordered: a map again
		w.Alarms[name] = nil
		if a != nil {
			w.Alarms[name] = &program.Alarm{
				When: rows.Nanos(time.UnixMilli(a.At)), Payload: wire.JSONCommand(name, a.Message),
			}
		}
	}
	for _, s := range o.Sends {
		payload := wire.JSONCommand(s.Command, s.Message)
		w.Sends = append(w.Sends, &delivery.Item{
			Type: sharding.TypeName(s.Type), ID: s.ID, Payload: payload, Then: s.Then,
			Options: delivery.Options{Context: string(s.Context)}.OrNil(),
		})
	}
	for _, f := range o.Effects {
		w.Sends = append(w.Sends, &delivery.Item{
			Effect: f.Name, Payload: wire.JSONCommand(f.Name, f.Message), Then: f.Then, Options: delivery.OptionsOf(f),
		})
	}
	for _, s := range o.Tells {
		payload := wire.JSONCommand(s.Command, s.Message)
		w.Tells = append(w.Tells, sharding.Tell{Type: sharding.TypeName(s.Type), ID: s.ID, Payload: payload})
	}
}

// effect makes one attempt at an effect. It runs outside of the entity, and reads only fields that never change.
func (r *remote) effect(ctx context.Context, key string, payload []byte) ([]byte, error) {
	name, message, err := wire.ParseCommand(payload)
	if err != nil {
		return nil, err
	}
	switch a, err := r.service.Effect(ctx, r.id, name, message[1:], key); {
	case err != nil:
		return nil, wire.ToEntityError(err) // the log may be too large
	case a.Refused != nil:
		// The runtime may relay it.
		text := wire.Truncate(a.Refused.Text, delivery.MaxBatchBytes)
		return nil, wire.ToEntityError(wire.NewRefusal(a.Refused.Code, text))
	default:
		return wire.JSONPayload(a.Value), nil
	}
}

// An alarm or an answer that finds its service unavailable has not failed. It waits, and nothing is written. The entity
// tries again after a pause, or before its next command, which therefore never overtakes the alarm.

const (
	firstPause = 250 * time.Millisecond
	maxPause   = 8 * time.Second
)

// pause holds back an entity's alarms and answers. The zero value does not.
type pause struct {
	until  int64
	length time.Duration
	cause  error
	// late is set after a call that took long to fail. The pause then starts with the next reading of the clock.
	late bool
}

// pausedUntil returns the time before which no alarm or answer runs.
func (sc serviceClient) pausedUntil() int64 {
	if sc.remote == nil {
		return 0
	}
	return sc.remote.pause.until
}

// pausing reports whether alarms and answers are held back now.
func (sc serviceClient) pausing() bool {
	if sc.remote == nil {
		return false
	}
	if p := &sc.remote.pause; p.late {
		p.until, p.late = rows.AddTime(sc.now, p.length), false
	}
	return !delivery.IsDue(sc.remote.pause.until, sc.now)
}

// postpone reports whether an alarm or an answer has to wait for its service, and starts or ends the pause.
func (sc serviceClient) postpone(r result) bool {
	if sc.remote == nil {
		return false
	}
	p := &sc.remote.pause
	u, waits := errors.AsType[*wire.UnavailableError](r.err)
	if waits { // A turn that is itself too slow has failed, and must not hold up the entity.
		_, slow := errors.AsType[contract.SlowError](u.Cause)
		waits = !slow
	}
	if !waits {
		*p = pause{}
		return false
	}
	p.length, p.cause = min(max(2*p.length, firstPause), maxPause), r.err
	p.until, p.late = rows.AddTime(sc.now, p.length), sc.host.Slow()
	if p.late {
		p.until = sc.now
	}
	return true
}

// catchUp runs what has waited for the service. It returns an error if the service is still unavailable.
func (sc serviceClient) catchUp(in *sharding.Incoming, out *rows.Output) error {
	if sc.pausedUntil() == 0 {
		return nil
	}
	p := &sc.remote.pause
	p.until, p.late = 0, false
	for n := 0; n < delivery.MaxBatchSends && out.Bytes < rows.TargetBytes && p.until == 0; n++ {
		sc.runDue(in, out)
	}
	if p.until != 0 {
		return p.cause
	}
	return nil
}
