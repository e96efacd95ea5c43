package entity

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/entity/durablehost"
)

// traced is what a message has that is part of a trace.
type traced struct {
	durablehost.Trace
	trace string // as it came

	// Of a plain entity. A durable one has a span for each turn.
	handler tracing.Span
	context context.Context
}

func newTraced(tracer *tracing.Tracer, trace string) *traced {
	t := &traced{trace: trace, Trace: durablehost.Trace{Parent: tracing.Received(trace)}}
	if tracer != nil && t.Parent.Sampled() {
		t.Arrived = time.Now()
	}
	return t
}

func (t *traced) sent() string {
	if t == nil {
		return ""
	}
	return t.trace
}

func (x *call) traced() *traced {
	if x.flags&flagTraced == 0 {
		return nil
	}
	return x.rare.traced
}

// span begins a span of the entity.
func (c *cell) span(parent tracing.Context, op tracing.Op, since time.Time) tracing.Span {
	cfg := &c.shard.rt.cfg
	span := cfg.Tracer.Start(parent, op, tracing.Subject{Type: cfg.Type, Entity: c.id, Since: since})
	span.SetInt("drover.shard", int(c.shard.id))
	return span
}

// beginTraced records how long a message has waited, and begins the span of a plain entity's handler.
func (c *cell) beginTraced(t *traced) {
	if !t.Arrived.IsZero() {
		t.Begun = time.Now()
		c.waited(t)
	}
	if c.shard.storage == nil {
		t.handler = c.span(t.Parent, tracing.Handle, time.Time{})
		t.context = t.handler.Into(c.shard.ctx)
	}
}

func (c *cell) waited(t *traced) {
	c.span(t.Parent, tracing.Mailbox, t.Arrived).EndAt(t.Begun, nil)
}
