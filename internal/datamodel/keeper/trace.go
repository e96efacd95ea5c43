package keeper

import (
	"context"

	"github.com/droverhq/drover/sharding"
)

// Tracer records an entity's spans. Incoming.System implements it if the node exports traces. Its methods return nil
// for work outside of a trace. A parent is what Span.Trace has returned.
type Tracer interface {
	// Request begins the turn of a message.
	Request(message sharding.Context, command string) Span
	// Turn begins the turn of a Send, an answer or an alarm. An alarm has no parent, and may begin a new trace.
	Turn(cause Cause, command, parent string) Span
	// Send begins an attempt to deliver a Send. It may be called on any goroutine, and so may Effect.
	Send(to sharding.TypeName, id, parent string) Span
	// Effect begins an attempt at an effect.
	Effect(name, parent string) Span
}

// Cause is why a turn runs, other than a request.
type Cause string

// The causes.
const (
	CauseSend   Cause = "send"
	CauseAnswer Cause = "answer"
	CauseAlarm  Cause = "alarm"
)

// Span is work in a trace. One that is not ended is not recorded.
type Span interface {
	// Trace returns the parent for the work that the span causes, of at most MaxTrace bytes.
	Trace() string
	// Sampled reports whether the span is recorded.
	Sampled() bool
	// Into returns a context that carries the span.
	Into(ctx context.Context) context.Context
	End(err error)
}

// MaxTrace bounds the result of Span.Trace.
const MaxTrace = 1024
