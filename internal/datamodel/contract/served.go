package contract

import (
	"context"
	"log/slog"
)

// ServableKind is implemented by the entities of package durable, so that package durable/service can reach their
// handlers.
type ServableKind interface {
	// Servable returns the kind as the code of a service, or the reason why it cannot be one.
	Servable() (Served, error)
}

// Served is a Go kind on the service's side of the protocol. It is safe for concurrent use.
type Served interface {
	Describe() Description
	// Commands returns the names of all handlers, including those of alarms and answers.
	Commands() []string
	// Turns runs the first turns of an entity, at least one, until the result has about room bytes. It returns the
	// result and its estimated size.
	Turns(ctx context.Context, log *slog.Logger, typ string, e *Entity, room int) (*Result, int)
	// Effect makes one attempt at an effect.
	Effect(ctx context.Context, log *slog.Logger, r *Request) (Answer, error)
}
