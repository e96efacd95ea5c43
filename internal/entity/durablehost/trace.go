package durablehost

import (
	"time"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Trace is the part that a message has in a trace.
type Trace struct {
	Parent         tracing.Context
	Arrived, Begun time.Time // in the mailbox; zero unless the trace is sampled
}

// span begins a span of the entity.
func (h *Host) span(parent tracing.Context, op tracing.Op, since time.Time) tracing.Span {
	t := h.shard.Type
	span := t.Tracer.Start(parent, op, tracing.Subject{Type: t.Name, Entity: h.mailbox.ID(), Since: since})
	span.SetInt("drover.shard", int(h.shard.ID))
	return span
}

func beginLoadSpan(h *Host, m Message) tracing.Span {
	if t := m.Trace(); t != nil {
		return h.span(t.Parent, tracing.Load, time.Time{})
	}
	return tracing.Span{}
}

// TracedTeller is a Config.System whose tells continue a trace.
type TracedTeller interface {
	TellTraced(t sharding.Tell) error
}

func (t *Type) tell(m sharding.Tell) error {
	if system, ok := t.System.(TracedTeller); ok && m.Trace != "" {
		return system.TellTraced(m)
	}
	return t.System.TellEntity(m.Type, m.ID, m.Payload)
}

// tracingSystem is the system of a call of Handle on a node that exports traces.
type tracingSystem struct {
	turnSystem
	turns []tracing.Context // the sampled ones that have ended
}

var _ keeper.Tracer = (*tracingSystem)(nil)

// Request implements keeper.Tracer, as do the following.
func (s *tracingSystem) Request(message sharding.Context, command string) keeper.Span {
	m := message.(Message)
	t := m.Trace()
	if t == nil {
		return nil
	}
	if m != s.message && !t.Arrived.IsZero() { // it stays in the mailbox until the service has answered it
		t.Begun = time.Now()
	}
	return s.beginTurn(t.Parent, "request", command)
}

func (s *tracingSystem) Turn(cause keeper.Cause, command, trace string) keeper.Span {
	h, parent := s.host, tracing.Received(trace)
	switch t := s.message.Trace(); {
	case cause == keeper.CauseAlarm:
		parent = h.shard.Type.Tracer.OrNew("")
	case cause == keeper.CauseSend && t != nil && t.Parent != parent && t.Parent.Sampled():
		// The Send whose trace the batch carries has this span already.
		h.span(parent, tracing.Mailbox, t.Arrived).EndAt(t.Begun, nil)
	}
	return s.beginTurn(parent, string(cause), command)
}

func (s *tracingSystem) beginTurn(parent tracing.Context, cause, command string) keeper.Span {
	span := s.host.span(parent, tracing.Handle, time.Time{})
	if span.Context() == "" {
		return nil
	}
	span.Set("drover.cause", cause)
	span.Set("drover.command", command)
	return &keeperSpan{Span: span, turnOf: s}
}

func (s *tracingSystem) Send(to sharding.TypeName, id, parent string) keeper.Span {
	t := s.host.shard.Type
	if parent == "" {
		return nil
	}
	return &keeperSpan{
		Span: t.Tracer.Start(tracing.Received(parent), tracing.Send, tracing.Subject{Type: to, Entity: id}),
	}
}

func (s *tracingSystem) Effect(name, parent string) keeper.Span {
	span := s.host.span(tracing.Received(parent), tracing.Effect, time.Time{})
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
	s.Span.End(err)
	if s.turnOf != nil && s.Recording() {
		s.turnOf.turns = append(s.turnOf.turns, s.Context())
	}
}

// commits are the spans of the sampled turns that wait for one record.
type commits []tracing.Span

// beginCommits returns no spans if there is nothing to wait for. s may be nil.
func (s *tracingSystem) beginCommits(writes bool) (spans commits) {
	if s == nil || len(s.turns) == 0 || !writes && s.host.shard.Log.Committed(s.host.last) {
		return nil
	}
	for _, turn := range s.turns {
		spans = append(spans, s.host.span(turn, tracing.Commit, time.Time{}))
	}
	return spans
}

func (c commits) end(err error) {
	for _, span := range c {
		span.End(err)
	}
}

// traces returns those that the record carries to the standbys.
func (c commits) traces() (traces []string) {
	for _, span := range c {
		traces = append(traces, string(span.Context()))
	}
	return traces
}
