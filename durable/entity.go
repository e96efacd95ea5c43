package durable

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/sharding"
)

// entity is one entity. It implements sharding.Keeper: what has come goes in, and what is to be kept and sent comes
// out. It has no clock, no disk and no network.
type entity[S any] struct {
	kind  *kind[S]
	self  sharding.Incarnation // names it as a client of other entities
	state *S
	kept  image // the state as it was last written
	meta  meta

	aside     sharding.ReadAside
	eventSize int // bytes of the events since the state was written

	known  map[request]answered
	oldest []request // of known, those that are forgotten first at the front
	alarms map[string]*alarm
	open   map[uint64]*sending
}

// The bounds of what an entity remembers of its clients.
const (
	maxKnown   = 10_000 // requests
	sweepKnown = 16     // are forgotten at once, at most
)

// Restore implements sharding.Keeper.
func (e *entity[S]) Restore(ctx sharding.Context, rows []sharding.Row, aside sharding.ReadAside) error {
	*e = entity[S]{
		kind:   e.kind,
		state:  new(S),
		known:  map[request]answered{},
		alarms: map[string]*alarm{},
		open:   map[uint64]*sending{},
		aside:  aside,
	}
	for _, r := range rows {
		if err := e.restore(r); err != nil {
			if r.Key != nil && r.Key[0] == rowState {
				return err
			}
			return fmt.Errorf("what was kept under %q cannot be read: %w", r.Key, err)
		}
	}
	e.name(ctx)
	if e.meta.Event == e.meta.Stated {
		return nil
	}
	events, err := aside(keyOf(rowEvent, e.meta.Stated+1), 0)
	if err != nil {
		return err
	}
	if want := e.meta.Event - e.meta.Stated; uint64(len(events)) != want {
		return fmt.Errorf("it has %d events since its state was written, and %d are there", want, len(events))
	}
	for _, r := range events {
		number, h, err := eventIn(r)
		if err == nil {
			err = e.kind.replay(e.state, h)
		}
		if err != nil {
			return fmt.Errorf("event %d: %w", number, err)
		}
		e.eventSize += len(r.Value)
	}
	return nil
}

// name gives the entity the name under which it sends. It has the time of the first record. So others do not take an
// entity for this one that has its id in another cluster, or has begun anew after its state was given up.
func (e *entity[S]) name(ctx sharding.Context) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%d", ctx.Type(), ctx.ID(), e.meta.Born))
	e.self = sharding.Incarnation(sum[:16])
}

func (e *entity[S]) restore(r sharding.Row) (err error) {
	if len(r.Key) == 0 {
		return errors.New("it has no key")
	}
	switch name := string(r.Key[1:]); r.Key[0] {
	case rowMeta:
		return cbor.Unmarshal(r.Value, &e.meta)
	case rowState:
		e.state, e.kept, err = e.kind.decode(r.Value)
		return err
	case rowKnown:
		var a answered
		if len(r.Key) != 1+16+8 {
			return errors.New("the key names no request")
		}
		if err := cbor.Unmarshal(r.Value, &a); err != nil {
			return err
		}
		e.remember(requestIn(r.Key), a)
		return nil
	case rowAlarm:
		a := &alarm{}
		err = cbor.Unmarshal(r.Value, a)
		a.next = a.When
		e.alarms[name] = a
		return err
	case rowOpen:
		number, err := numberIn(r.Key)
		if err != nil {
			return err
		}
		s := &sending{}
		e.open[number] = s
		return cbor.Unmarshal(r.Value, s)
	}
	return errors.New("a newer program has written it: run that one")
}

// Handle implements sharding.Keeper.
func (e *entity[S]) Handle(in sharding.Incoming) sharding.Outcome {
	e.meta.Now = max(e.meta.Now, in.Now.UnixNano())
	if e.meta.Born == 0 {
		e.meta.Born = e.meta.Now
		e.name(in.Context)
	}
	var out sharding.Outcome
	switch {
	case in.Ended != nil:
		out = e.ended(in)
	case in.Payload != nil:
		out = e.message(in)
	default:
		out = e.due(in)
	}
	out.Rows = append(out.Rows, e.sweep()...)
	if len(out.Rows) > 0 {
		out.Rows = append(out.Rows, e.forget()...)
		out.Rows = append(out.Rows, e.meta.row())
	}
	return out
}

// Due implements sharding.Keeper.
func (e *entity[S]) Due() (next time.Time, open bool) {
	open = len(e.open) > 0
	var at int64
	sooner := func(t int64) {
		if at == 0 || t < at {
			at = max(t, 1)
		}
	}
	for _, a := range e.alarms { // unordered: the least counts
		sooner(a.next)
	}
	for _, s := range e.open { // unordered: the least counts
		if !s.running {
			sooner(s.next)
		}
	}
	if e.meta.Swept < e.meta.Over {
		sooner(e.meta.Now)
	}
	if at != 0 {
		next = time.Unix(0, at)
	}
	return next, open
}

// message does a command, unless it has been done already.
func (e *entity[S]) message(in sharding.Incoming) sharding.Outcome {
	client, seq := in.Context.Command()
	req := request{client, seq}
	if req.isZero() {
		return e.run(in, in.Payload, "", nil)
	}
	sum := xxhash.Sum64(in.Payload)
	if a, done := e.known[req]; done {
		return a.again(sum)
	}
	if len(e.known) >= maxKnown && e.known[e.oldest[0]].Until > e.meta.Now {
		return sharding.Outcome{Unbegun: true,
			Err: fmt.Errorf("%w: the entity remembers %d requests with a key, and takes no more "+
				"before the first is forgotten in %s", sharding.ErrUnavailable, maxKnown,
				time.Duration(e.known[e.oldest[0]].Until-e.meta.Now).Round(time.Second))}
	}
	out := e.run(in, in.Payload, keyText(client, seq), nil)
	a, final := answer(out)
	if !final {
		return out
	}
	a.Sum, a.Until = sum, e.meta.Now+int64(e.kind.retryFor)
	e.remember(req, a)
	out.Rows = append(out.Rows, rowOf(keyOfRequest(req), a))
	return out
}

// answer is what is kept of an outcome for retries; false: the same request may run again.
func answer(out sharding.Outcome) (a answered, final bool) {
	if out.Err == nil {
		return answered{Reply: out.Reply}, true
	}
	if errors.Is(out.Err, sharding.ErrBadMessage) {
		return a, false
	}
	if refused, ok := errors.AsType[*sharding.EntityError](out.Err); ok && refused.Code != "" {
		return answered{Refused: &Error{Code: refused.Code, Text: refused.Text}}, true
	}
	if _, ok := errors.AsType[*kept](out.Err); ok {
		return answered{Text: out.Err.Error()}, true
	}
	return a, false
}

// again answers a request that is known.
func (a answered) again(sum uint64) sharding.Outcome {
	switch {
	case a.Sum != sum:
		return sharding.Outcome{Err: fmt.Errorf("%w: the command id (Idempotency-Key) was given to another message "+
			"of this entity before: take a new one", sharding.ErrBadMessage)}
	case a.Refused != nil:
		return sharding.Outcome{Err: onTheWay(a.Refused)}
	case a.Text != "":
		return sharding.Outcome{Err: errors.New(a.Text)}
	}
	return sharding.Outcome{Reply: a.Reply}
}

func (e *entity[S]) remember(r request, a answered) {
	e.known[r] = a
	e.oldest = append(e.oldest, r)
}

// forget takes out requests whose time is over, a few at once.
func (e *entity[S]) forget() (rows []sharding.Row) {
	for len(rows) < sweepKnown && len(e.oldest) > 0 && e.known[e.oldest[0]].Until <= e.meta.Now {
		rows = append(rows, gone(keyOfRequest(e.oldest[0])))
		delete(e.known, e.oldest[0])
		e.oldest = e.oldest[1:]
	}
	return rows
}

// run does the command in a payload. done is called before the outcome is made, if the command has succeeded: it gives
// what else is to change with it.
func (e *entity[S]) run(in sharding.Incoming, payload []byte, key string, done func() []sharding.Row) (
	out sharding.Outcome,
) {
	name, message, err := openCommand(payload)
	if err != nil {
		return sharding.Outcome{Err: err}
	}
	h, known := e.kind.commands[name]
	if !known && name == historyName {
		return sharding.Outcome{Err: fmt.Errorf("%w: the kind %s keeps no history: set Options.History",
			sharding.ErrBadMessage, e.kind.name)}
	}
	if !known {
		return sharding.Outcome{Err: fmt.Errorf("%w: the kind %s has no command %q: it has %s", sharding.ErrBadMessage,
			e.kind.name, name, e.kind.open())}
	}
	if in.Payload != nil { // what the entity causes itself comes without one
		if err := e.kind.allows(name, bySender); err != nil {
			return sharding.Outcome{Err: err}
		}
	}
	w := &work{
		entity: in.Context,
		system: in.System,
		now:    time.Unix(0, e.meta.Now).UTC(),
		isNew:  e.isNew(),
		key:    key,
		kind:   e.kind,
		past:   e.past,
	}
	emitted := false
	w.emit = func(h happened) error {
		emitted = true
		w.events = append(w.events, h)
		return e.kind.replay(e.state, h)
	}
	reply, err := h.do(e.state, &Turn{Context: in.Context, on: w}, message)
	if h.reads && w.err == nil && w.keeps() {
		w.err = fmt.Errorf("%q is declared with durable.Read, and so keeps nothing, and sends nothing but tells: "+
			"declare it with durable.On", name)
	}
	_, keeps := errors.AsType[*kept](err)
	if w.err != nil && (err == nil || keeps) {
		err, keeps = w.err, false // nothing is kept of a turn that wants what cannot be done
	}
	if err != nil && !keeps {
		return e.undo(sharding.Outcome{Err: onTheWay(err)}, h, emitted)
	}
	out = sharding.Outcome{Reply: reply, Tells: w.tells}
	if err != nil {
		out.Reply, out.Err = nil, onTheWay(err)
	}
	if done != nil {
		out.Rows = done()
	}
	if !h.reads {
		if err := e.keep(w, &out); err != nil {
			return e.back(sharding.Outcome{Err: onTheWay(err)})
		}
	}
	return out
}

// isNew says that nothing of a state is kept.
func (e *entity[S]) isNew() bool { return e.kept.all == nil && e.meta.Event == e.meta.Stated }

// ByEvents says, for the test kit, whether the events among the rows of an outcome have made this state of the one
// before. A kind with events changes by them alone.
func (e *entity[S]) ByEvents(rows []sharding.Row, before func() (sharding.Keeper, error)) (bool, error) {
	written := func(r sharding.Row) bool { return r.Key[0] == rowState && r.Value != nil }
	if len(e.kind.events) == 0 || !slices.ContainsFunc(rows, written) {
		return true, nil // Same sees it
	}
	b, err := before()
	if err != nil {
		return false, err
	}
	for _, r := range rows {
		if r.Key[0] != rowEvent || r.Value == nil {
			continue
		}
		_, h, err := eventIn(r)
		if err == nil {
			err = e.kind.replay(b.(*entity[S]).state, h)
		}
		if err != nil {
			return false, err
		}
	}
	return e.Same(b)
}

// State gives a copy of the state, for the test kit.
func (e *entity[S]) State() (any, error) {
	b, err := e.kind.encode(e.state)
	if err != nil {
		return nil, err
	}
	s, _, err := read[S](b)
	return s, err
}

// Same says whether another Keeper of the kind has the same state, for the test kit.
func (e *entity[S]) Same(other sharding.Keeper) (bool, error) {
	mine, err := e.kind.encode(e.state)
	if err != nil {
		return false, err
	}
	its, err := e.kind.encode(other.(*entity[S]).state)
	return bytes.Equal(mine, its), err
}
