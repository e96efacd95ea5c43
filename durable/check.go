package durable

import (
	"maps"
	"reflect"
	"slices"

	"github.com/droverhq/drover/internal/data/codec"
)

// canBeKept returns an error, which names the field, for a type that cannot be a state or an event.
func canBeKept(t reflect.Type) error { return codec.Of(t).Storable() }

// Warnings describes the fields of the state and of the events that are not stored, and those for which commands will
// be refused. It depends on the kind alone, so the entity need not be restored.
func (e *entity) Warnings() []string {
	var all []string
	add := func(c *chain) {
		for _, w := range codec.Of(c.is).Warnings() {
			all = append(all, "in "+c.what+", "+w)
		}
	}
	add(&e.kind.states)
	for _, name := range slices.Sorted(maps.Keys(e.kind.events)) {
		add(&e.kind.events[name].chain)
	}
	return all
}
