package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Repeat sends each recorded turn again, last first, and returns an error for the first outcome that differs.
func Repeat(ctx context.Context, services map[string]*Service, records []*Record) error {
	for _, r := range slices.Backward(records) {
		if err := replay(ctx, services[r.Type], []batch{{r}}); err != nil {
			return err
		}
	}
	return nil
}

// Batch sends the recorded turns again in the largest calls that a node could make of them, and returns an error for
// the first outcome that differs.
func Batch(ctx context.Context, services map[string]*Service, records []*Record) error {
	for waiting := batchesOf(records); len(waiting) > 0; {
		service := services[waiting[0][0].Type]
		var call []batch
		call, waiting = nextCall(waiting, service.Module)
		if err := replay(ctx, service, call); err != nil {
			return err
		}
	}
	return nil
}

// batch is consecutive turns of one entity.
type batch []*Record

func (b batch) request() *contract.Entity {
	e := b[0].request()
	for _, r := range b {
		e.Turns = append(e.Turns, r.Turn)
	}
	return e
}

// batchesOf groups turns by entity. An alarm or an answer begins a batch, and a delete ends one.
func batchesOf(records []*Record) (all []batch) {
	open := map[Address]int{}
	for _, r := range records {
		at, ok := open[r.Address]
		if !ok || r.Turn.Command == "" || len(all[at]) == contract.MaxEntityTurns ||
			all[at].request().Size() >= contract.CallBytes {
			at, all = len(all), append(all, nil)
		}
		if all[at], open[r.Address] = append(all[at], r), at; r.Outcome.Delete {
			delete(open, r.Address)
		}
	}
	return all
}

// nextCall takes the first batch and, unless the code is a module, batches of other entities of its type.
func nextCall(waiting []batch, module bool) (call, rest []batch) {
	if module {
		return waiting[:1], waiting[1:]
	}
	turns, size, taken := 0, 0, map[string]bool{}
	for _, b := range waiting {
		if b[0].Type != waiting[0][0].Type || taken[b[0].ID] || turns+len(b) > contract.MaxCallTurns ||
			size >= contract.CallBytes {
			rest = append(rest, b)
			continue
		}
		call, taken[b[0].ID] = append(call, b), true
		turns, size = turns+len(b), size+b.request().Size()
	}
	return call, rest
}

// replay makes one call, and further ones for the turns that it leaves unanswered.
func replay(ctx context.Context, service *Service, call []batch) error {
	results, err := send(ctx, service, call)
	if _, fault := errors.AsType[*contract.Fault](err); fault { // a node splits such a call too
		return Repeat(ctx, map[string]*Service{call[0][0].Type: service}, slices.Concat(call...))
	} else if err != nil {
		return fmt.Errorf("%s: %w", call[0][0], err)
	}
	var rest []batch
	for i, b := range call {
		answered := len(results[i].Turns)
		if err := b[:answered].compare(results[i]); err != nil {
			return err
		}
		if answered < len(b) {
			rest = append(rest, b[answered:])
		}
	}
	if len(rest) == 0 {
		return nil
	}
	return replay(ctx, service, rest)
}

// send makes one call for all entities. Those that need entries then continue alone.
func send(ctx context.Context, service *Service, call []batch) ([]*contract.Result, error) {
	typ, entities := call[0][0].Type, make([]*contract.Entity, len(call))
	for i, b := range call {
		entities[i] = b.request()
		entities[i].Collections = countsOf(b[0].entries())
	}
	results, err := service.call(ctx, typ, entities...)
	for i := 0; err == nil && i < len(results); i++ {
		if results[i].Need != nil {
			results[i], err = service.Turns(ctx, typ, entities[i], call[i][0].entries())
		}
	}
	return results, err
}

// DifferenceError says that the same input has had two outcomes.
type DifferenceError struct{ text string }

func (e *DifferenceError) Error() string { return e.text }

func (b batch) compare(again *contract.Result) error {
	differs := func(r *Record, what, first, second string) error {
		return &DifferenceError{fmt.Sprintf("%s: the %s differs\nfirst: %s\nagain: %s", r, what, first, second)}
	}
	for i, r := range b {
		if first, second := Comparable(r.Outcome), Comparable(again.Turns[i]); !EqualJSON(first, second) {
			return differs(r, "outcome", shown(jsonOf(r.Outcome)), shown(jsonOf(again.Turns[i])))
		}
	}
	last := b[len(b)-1]
	state := b[0].Before.after(again)
	if state.Version != last.After.Version || !EqualJSON(state.JSON, last.After.JSON) {
		return differs(last, "state", shown(last.After.JSON), shown(state.JSON))
	}
	return nil
}

// Comparable returns the JSON of an outcome without the texts of bad and failed, which may hold addresses or traces.
func Comparable(o contract.Outcome) []byte {
	if o.Bad != nil {
		o.Bad = new("")
	}
	if o.Failed != nil {
		o.Failed = new("")
	}
	return jsonOf(o)
}
