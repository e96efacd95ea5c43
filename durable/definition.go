package durable

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
)

// definition has the methods of an entity that depend only on its kind. The runtimes call them without Load.
type definition struct{ kind *kind }

// Servable implements contract.ServableKind.
func (d definition) Servable() (contract.Served, error) { return newServed(d.kind) }

// Warnings describes the fields of the state and of the events that are not stored, and those for which commands will
// be refused. It depends on the kind alone, so the entity need not be restored.
func (d definition) Warnings() []string {
	var all []string
	add := func(c *chain) {
		for _, w := range codec.Of(c.is).Warnings() {
			all = append(all, "in "+c.what+", "+w)
		}
	}
	add(&d.kind.states)
	for _, name := range slices.Sorted(maps.Keys(d.kind.events)) {
		add(&d.kind.events[name].chain)
	}
	return all
}

// RetryFor tells the node for how long clients can rely on a key.
func (d definition) RetryFor() time.Duration { return d.kind.retryFor }

// Capabilities implements keeper.Source, as do the following methods.
func (d definition) Capabilities() (effects []string, hasEvents bool) {
	return slices.Sorted(maps.Keys(d.kind.effects)), len(d.kind.events) > 0
}

func (d definition) IndexedJSON(state []byte) []byte {
	if state == nil || len(d.kind.events) > 0 {
		return nil
	}
	if !d.kind.service {
		text, _ := codec.ToIndexedJSON(state)
		return text
	}
	var s keeper.ServiceState
	if rowDecoding.Unmarshal(state, &s) != nil {
		return nil
	}
	return s.JSON
}

func (d definition) RunEffect(ctx context.Context, log *slog.Logger, name string, message []byte, key string) error {
	request := &contract.Request{Name: name, Message: message, Key: key, Attempt: 1}
	answer, err := runEffect(ctx, d.kind, log, request)
	if answer.Refused != nil {
		return (*refusalError)(answer.Refused)
	}
	return err
}
