// Package scenario runs the code of services without a node, for "drover service run" and "drover service test".
//
// A World keeps what a node would keep, on a simulated clock. A Scenario plays steps in a World and checks
// expectations. Replay sends the recorded turns again in other ways, to find code that is not a function of its input.
// docs/services/testing.md specifies the files.
package scenario

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// DefaultStart is the time at which a scenario begins. It is far from the real time, so a service that reads its own
// clock gives different answers.
var DefaultStart = time.Date(2100, time.January, 1, 0, 0, 0, 0, time.UTC)

// maxTurns bounds the turns that one command or wait causes.
const maxTurns = 10_000

// Service is the code of one type.
type Service struct {
	Code        contract.Code
	Description *contract.Description
	Module      bool // it takes one entity a call
}

// Describe asks code for its description.
func Describe(ctx context.Context, code contract.Code, typ string) (*contract.Description, error) {
	answer, err := code.Call(ctx, contract.AppendDescribe(nil, typ))
	if err != nil {
		return nil, err
	}
	return contract.DecodeDescription(answer)
}

// Turns runs the first turns of an entity, with as many calls as it takes to send the entries that they read.
func (s *Service) Turns(ctx context.Context, typ string, e *contract.Entity, entries *collection.Store) (
	*contract.Result, error) {
	return collection.Call(entries, nil, *e, func(e *contract.Entity) (*contract.Result, error) {
		results, err := s.call(ctx, typ, e)
		if err != nil {
			return nil, err
		}
		return results[0], nil
	})
}

// call makes one call. As on a node, a fault or an invalid answer fails a single turn. For a larger call a fault is
// returned.
func (s *Service) call(ctx context.Context, typ string, entities ...*contract.Entity) ([]*contract.Result, error) {
	answer, err := s.Code.Call(ctx, contract.AppendTurns(nil, typ, entities))
	if fault, ok := errors.AsType[*contract.Fault](err); ok && len(entities) == 1 && len(entities[0].Turns) == 1 {
		return []*contract.Result{contract.Failure(fault.Text)}, nil
	} else if err != nil {
		return nil, err
	}
	results, _, err := contract.DecodeResults(answer, entities)
	return results, err
}

// Address names an entity.
type Address struct {
	Type string `json:"type"`
	ID   string `json:"id"`
}

func (a Address) String() string { return a.Type + "/" + a.ID }

// State is what an entity has stored. JSON is nil for a new entity.
type State struct {
	Version int
	JSON    json.RawMessage
}

// after returns the state after a result.
func (s State) after(r *contract.Result) State {
	switch {
	case r.Turns[len(r.Turns)-1].Delete:
		return State{}
	case r.State != nil:
		return State{r.Version, r.State}
	}
	return s
}

// Record is one turn that has run.
type Record struct {
	Address
	Turn          contract.Turn
	Outcome       contract.Outcome
	Before, After State
	Next          uint64 // position in the log before the turn

	history  *entryHistory
	revision int // of the history before the turn
}

// entries returns the collections as they were before the turn.
func (r *Record) entries() *collection.Store { return r.history.at(r.revision) }

// String names the turn.
func (r *Record) String() string {
	switch t := &r.Turn; {
	case t.Alarm != "":
		return fmt.Sprintf("%s: alarm %s", r.Address, t.Alarm)
	case t.Answer != "":
		return fmt.Sprintf("%s: answer %s", r.Address, t.Answer)
	}
	return fmt.Sprintf("%s: %s", r.Address, r.Turn.Command)
}

// request returns the entity as it was sent, with the given turns.
func (r *Record) request(turns ...contract.Turn) *contract.Entity {
	return &contract.Entity{
		ID: r.ID, Epoch: 1, Version: r.Before.Version, State: r.Before.JSON, Next: r.Next, Turns: turns,
	}
}

// Stub answers an effect, or a Send to a type. Without a Command it matches every command.
type Stub struct {
	Effect, Type, Command string
	Answer                contract.Answer
}

// World is a set of entities and a clock. Follow-up work runs at once, in the order in which it was requested. A Send
// or an effect that nothing answers stays open, and a turn that fails is not repeated.
type World struct {
	Services map[string]*Service // by type
	Stubs    []Stub              // the last one that matches counts, and goes before a service
	Effects  bool                // effects without a stub go to the service
	Now      time.Time
	Records  []*Record

	entities map[Address]*entity
	queue    []func(context.Context) error
	keys     int
	limit    int // of len(Records)
}

type entity struct {
	state   State
	entries *entryHistory
	log     entryLog
	alarms  map[string]alarm
	deletes int                                 // answers to work from before a delete are discarded
	effects map[string][]func(*contract.Answer) // by ID: each answers an effect, unless that is finished
}

type alarm struct {
	contract.Alarm
	order int // among alarms of the same time
}

func (w *World) entity(a Address) *entity {
	if w.entities[a] == nil {
		if w.entities == nil {
			w.entities = map[Address]*entity{}
		}
		w.entities[a] = &entity{entries: &entryHistory{}, alarms: map[string]alarm{}}
	}
	return w.entities[a]
}

// Store gives an entity a state.
func (w *World) Store(a Address, s State) error {
	if newest := w.Services[a.Type].Description.Version; s.Version > newest {
		return fmt.Errorf("the state of %s has version %d, and the service describes version %d: a node would not "+
			"pass it on", a, s.Version, newest)
	}
	w.entity(a).state = s
	return nil
}

// Ask runs a command and all work that it causes.
func (w *World) Ask(ctx context.Context, to Address, command string, message json.RawMessage) error {
	w.limit = len(w.Records) + maxTurns
	if _, err := w.run(ctx, to, contract.Turn{Command: command, Message: message}); err != nil {
		return err
	}
	return w.advance(ctx, w.Now)
}

// Wait moves the clock forward, and runs each alarm at its time.
func (w *World) Wait(ctx context.Context, d time.Duration) error {
	w.limit = len(w.Records) + maxTurns
	return w.advance(ctx, w.Now.Add(d))
}

func (w *World) advance(ctx context.Context, until time.Time) error {
	for {
		for len(w.queue) > 0 {
			next := w.queue[0]
			w.queue = w.queue[1:]
			if err := next(ctx); err != nil {
				return err
			}
		}
		at, name, due := w.firstAlarm()
		if name == "" || due.At > until.UnixMilli() {
			w.Now = until
			return nil
		}
		w.Now = time.UnixMilli(max(due.At, w.Now.UnixMilli())).UTC()
		delete(w.entities[at].alarms, name)
		if _, err := w.run(ctx, at, contract.Turn{Alarm: name, Message: due.Message}); err != nil {
			return err
		}
	}
}

func (w *World) firstAlarm() (at Address, name string, first alarm) {
	for address, e := range w.entities { // unordered: finds the minimum
		for n, a := range e.alarms {
			if name == "" || cmp.Or(cmp.Compare(a.At, first.At), cmp.Compare(a.order, first.order)) < 0 {
				at, name, first = address, n, a
			}
		}
	}
	return at, name, first
}

func (w *World) nextKey() string {
	w.keys++
	return fmt.Sprintf("key-%d", w.keys)
}

// run runs one turn, stores its changes and queues its work.
func (w *World) run(ctx context.Context, at Address, t contract.Turn) (*contract.Outcome, error) {
	service, e := w.Services[at.Type], w.entity(at)
	t.Now, t.Key = w.Now.UnixMilli(), w.nextKey()
	r := &Record{Address: at, Turn: t, Before: e.state, Next: e.log.last + 1}
	r.history, r.revision = e.entries, e.entries.latest()
	if len(w.Records) >= w.limit {
		return nil, fmt.Errorf("%s: one step has caused %d turns: end the loop, or wait for less time", r, maxTurns)
	}
	result, err := service.Turns(ctx, at.Type, r.request(t), r.entries())
	if err == nil {
		err = service.checkResult(&t, e.state, result)
	}
	if err == nil && !result.Turns[0].Delete {
		err = e.entries.write(result.Turns[0].Writes...)
	}
	if collection.IsLimit(err) {
		err = fmt.Errorf("a node refuses this with too-large: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r, err)
	}
	r.Outcome, r.After = result.Turns[0], e.state.after(result)
	w.Records, e.state = append(w.Records, r), r.After
	if r.Outcome.Delete {
		clear(e.alarms)
		e.entries = &entryHistory{}
		e.deletes++
	}
	e.log.apply(&r.Outcome)
	w.start(at, e, &r.Outcome)
	return &r.Outcome, nil
}

// checkResult finds results of a single turn that are well-formed but wrong.
func (s *Service) checkResult(t *contract.Turn, before State, r *contract.Result) error {
	switch o := &r.Turns[0]; {
	case r.State != nil && r.Version != s.Description.Version:
		return fmt.Errorf("the state has version %d, and the service describes version %d: return that version",
			r.Version, s.Description.Version)
	case len(r.State) > contract.StateLimit(before.Version, before.JSON, r.Version):
		return fmt.Errorf("the state has %d bytes, and a node keeps at most 1 MiB: keep less, or use a collection",
			len(r.State))
	case r.State != nil && !o.Commits():
		return errors.New("the turn was not kept, but has returned a state: undo its changes")
	case slices.Contains(s.Description.Reads, t.Command) && (r.State != nil || o.HasWork()):
		return errors.New("it is described as a read, but has changed something: make it a command")
	case len(o.Writes) > 0 && !o.Delete && r.State == nil && before.Version != s.Description.Version:
		return errors.New("the turn writes entries of a new or older entity, so it must return its state")
	}
	return checkAppends(&r.Turns[0])
}

// start sets the alarms of an outcome and queues its other work.
func (w *World) start(at Address, e *entity, o *contract.Outcome) {
	for _, name := range slices.Sorted(maps.Keys(o.Alarms)) {
		if delete(e.alarms, name); o.Alarms[name] != nil {
			w.keys++
			e.alarms[name] = alarm{*o.Alarms[name], w.keys}
		}
	}
	deletes, last := e.deletes, e.log.last
	answer := func(then string, with json.RawMessage, a *contract.Answer) {
		if a == nil || then == "" {
			return
		}
		w.queue = append(w.queue, func(ctx context.Context) (err error) {
			if e.deletes == deletes {
				_, err = w.run(ctx, at, contract.Turn{Answer: then, Message: jsonOf(a), Context: with})
			}
			return err
		})
	}
	for _, s := range slices.Concat(o.Sends, o.Tells) {
		w.queue = append(w.queue, func(ctx context.Context) error {
			a, err := w.deliver(ctx, s)
			answer(s.Then, s.Context, a)
			return err
		})
	}
	for _, id := range o.Cancel {
		for _, finish := range e.effects[id] {
			finish(&contract.Answer{Refused: contract.Cancelled()})
		}
		delete(e.effects, id)
	}
	for _, effect := range o.Effects {
		open := true
		finish := func(a *contract.Answer) {
			if open && a != nil {
				open = false
				answer(effect.Then, effect.Context, a)
			}
		}
		if e.effects == nil {
			e.effects = map[string][]func(*contract.Answer){}
		}
		e.effects[effect.ID] = append(e.effects[effect.ID], finish)
		w.queue = append(w.queue, func(ctx context.Context) error {
			if !open {
				return nil
			}
			a, err := w.effect(ctx, at, effect, last)
			finish(a)
			return err
		})
	}
}

// deliver returns the answer to a Send, or nil if there is none.
func (w *World) deliver(ctx context.Context, s contract.Send) (*contract.Answer, error) {
	for _, stub := range slices.Backward(w.Stubs) {
		if stub.Type == s.Type && (stub.Command == "" || stub.Command == s.Command) {
			return &stub.Answer, nil
		}
	}
	if w.Services[s.Type] == nil {
		return nil, nil
	}
	o, err := w.run(ctx, Address{s.Type, s.ID}, contract.Turn{Command: s.Command, Message: s.Message})
	if err != nil || o.Reply == nil && o.Refused == nil {
		return nil, err
	}
	return &contract.Answer{Value: o.Reply, Refused: o.Refused}, nil
}

// effect returns the answer to an effect, or nil if there is none. last is the log's position after the effect's turn.
func (w *World) effect(ctx context.Context, at Address, e contract.Effect, last uint64) (*contract.Answer, error) {
	entries, refusal := w.entity(at).log.forEffect(e.Log, last)
	if refusal != nil {
		return &contract.Answer{Refused: refusal}, nil
	}
	for _, stub := range slices.Backward(w.Stubs) {
		if stub.Effect == e.Name {
			return &stub.Answer, nil
		}
	}
	service := w.Services[at.Type]
	if !w.Effects || service.Module {
		return nil, nil
	}
	// The outside world remembers keys, so they must differ from those of an earlier run.
	key := rand.Text()
	for attempt := 1; ; attempt++ {
		request := contract.AddAttempt(contract.AppendEffect(nil, at.Type, at.ID, e.Name, e.Message, key), attempt)
		request = contract.AddLog(request, entries)
		if refusal := contract.CheckEffectSize(request, entries); refusal != nil {
			return &contract.Answer{Refused: refusal}, nil
		}
		body, err := service.Code.Call(ctx, request)
		var answer contract.Answer
		if err == nil {
			answer, err = contract.DecodeAnswer(body)
		}
		switch {
		case err == nil:
			return &answer, nil
		case e.Attempts == 0 || ctx.Err() != nil:
			return nil, fmt.Errorf("%s: effect %s: %w", at, e.Name, err)
		case attempt == e.Attempts:
			return &contract.Answer{Refused: contract.GaveUp(attempt, err.Error())}, nil
		}
	}
}
