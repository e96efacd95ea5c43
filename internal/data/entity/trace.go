package entity

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// traced is what a message has that is part of a trace.
type traced struct {
	trace          string // as it came
	parent         tracing.Context
	arrived, begun time.Time // zero unless the trace is sampled

	// Of a plain entity. A durable one has a span for each turn.
	handler tracing.Span
	context context.Context
}

func newTraced(tracer *tracing.Tracer, trace string) *traced {
	t := &traced{trace: trace, parent: tracing.Received(trace)}
	if tracer != nil && t.parent.Sampled() {
		t.arrived = time.Now()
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
	if !t.arrived.IsZero() {
		t.begun = time.Now()
		c.waited(t.parent, t)
	}
	if c.shard.storage == nil {
		t.handler = c.span(t.parent, tracing.Handle, time.Time{})
		t.context = t.handler.Into(c.shard.ctx)
	}
}

func (c *cell) waited(parent tracing.Context, t *traced) {
	c.span(parent, tracing.Mailbox, t.arrived).EndAt(t.begun, nil)
}

// beginLoadSpan begins the span of reading the entity for a message.
func (x *call) beginLoadSpan() tracing.Span {
	if t := x.traced(); t != nil {
		return x.cell.span(t.parent, tracing.Load, time.Time{})
	}
	return tracing.Span{}
}

// TracedTeller is a Config.System whose tells continue a trace.
type TracedTeller interface {
	TellTraced(t sharding.Tell) error
}

func (r *Runtime) tell(t sharding.Tell) error {
	if system, ok := r.cfg.System.(TracedTeller); ok && t.Trace != "" {
		return system.TellTraced(t)
	}
	return r.cfg.System.TellEntity(t.Type, t.ID, t.Payload)
}

// sendsTraces reports whether every node reads the frames that carry a trace.
func (r *Runtime) sendsTraces() bool {
	return r.cfg.Version == nil || r.cfg.Version() >= protocol.VersionOfTraces
}

// tracingSystem is the system of a call of Handle on a node that exports traces.
type tracingSystem struct {
	patient
	turns []tracing.Context // the sampled ones that have ended
}

var _ keeper.Tracer = (*tracingSystem)(nil)

// system returns the system for a call of Handle. spans is nil if tracing is off.
func (k *keeping) system(x *call) (_ sharding.System, spans *tracingSystem) {
	p := patient{k: k, turn: x, units: k.units}
	if k.cell.shard.rt.cfg.Tracer == nil {
		return new(p), nil
	}
	spans = &tracingSystem{patient: p}
	return spans, spans
}

// Request implements keeper.Tracer, as do the following.
func (s *tracingSystem) Request(message sharding.Context, command string) keeper.Span {
	x := message.(*call)
	t := x.traced()
	if t == nil {
		return nil
	}
	if x != s.turn && !t.arrived.IsZero() { // it stays in the mailbox until the service has answered it
		t.begun = time.Now()
	}
	return s.beginTurn(t.parent, "request", command)
}

func (s *tracingSystem) Turn(cause keeper.Cause, command, trace string) keeper.Span {
	c, parent := s.k.cell, tracing.Received(trace)
	switch t := s.turn.traced(); {
	case cause == keeper.CauseAlarm:
		parent = c.shard.rt.cfg.Tracer.OrNew("")
	case cause == keeper.CauseSend && t != nil && t.parent != parent && t.parent.Sampled():
		c.waited(parent, t) // with the Send whose trace the batch has
	}
	return s.beginTurn(parent, string(cause), command)
}

func (s *tracingSystem) beginTurn(parent tracing.Context, cause, command string) keeper.Span {
	span := s.k.cell.span(parent, tracing.Handle, time.Time{})
	if span.Context() == "" {
		return nil
	}
	span.Set("drover.cause", cause)
	span.Set("drover.command", command)
	return &keeperSpan{Span: span, turnOf: s}
}

func (s *tracingSystem) Send(to sharding.TypeName, id, parent string) keeper.Span {
	rt := s.k.cell.shard.rt
	if parent == "" || !rt.sendsTraces() {
		return nil
	}
	return &keeperSpan{
		Span: rt.cfg.Tracer.Start(tracing.Received(parent), tracing.Send, tracing.Subject{Type: to, Entity: id}),
	}
}

func (s *tracingSystem) Effect(name, parent string) keeper.Span {
	span := s.k.cell.span(tracing.Received(parent), tracing.Effect, time.Time{})
	span.Set("drover.effect", name)
	return &keeperSpan{Span: span}
}

// keeperSpan implements keeper.Span.
type keeperSpan struct {
	tracing.Span
	turnOf *tracingSystem // nil unless it is a turn
}

func (s *keeperSpan) Trace() string { return string(s.Context()) }
func (s *keeperSpan) Sampled() bool { return s.Recording() }

func (s *keeperSpan) End(err error) {
	if s.Span.End(err); s.turnOf != nil && s.Recording() {
		s.turnOf.turns = append(s.turnOf.turns, s.Context())
	}
}

// commits are the spans of the sampled turns that wait for one record.
type commits []tracing.Span

// beginCommits returns no spans if there is nothing to wait for. s may be nil.
func (s *tracingSystem) beginCommits(writes bool) (spans commits) {
	if s == nil || len(s.turns) == 0 || !writes && s.k.storage.Committed(s.k.last) {
		return nil
	}
	for _, turn := range s.turns {
		spans = append(spans, s.k.cell.span(turn, tracing.Commit, time.Time{}))
	}
	return spans
}

func (c commits) end(err error) {
	for _, span := range c {
		span.End(err)
	}
}

// tracingLog is a log whose standbys record a span for a record.
type tracingLog interface {
	AppendTraced(rows []journal.Row, traces []string) (journal.Position, error)
}

// logWithTraces appends its records with traces.
type logWithTraces struct {
	journal.Log
	traces []string
}

func (l logWithTraces) Append(rows []journal.Row) (journal.Position, error) {
	return l.Log.(tracingLog).AppendTraced(rows, l.traces)
}

// through returns the log to append the record to.
func (c commits) through(rt *Runtime, log journal.Log) journal.Log {
	if len(c) == 0 {
		return log
	}
	if _, ok := log.(tracingLog); !ok || !rt.sendsTraces() {
		return log
	}
	traces := make([]string, len(c))
	for i, span := range c {
		traces[i] = string(span.Context())
	}
	return logWithTraces{log, traces}
}
