// Package tracing records the spans of a node with the OpenTelemetry API. Package otlp has the SDK that exports them.
//
// A nil *Tracer means that tracing is off, and the zero Span is no span. Neither allocates or reads a clock. A trace
// that is not sampled records nothing, and its Context is passed on unchanged.
//
// Spans carry names and outcomes, but never the text of an error, which may quote a message or a state.
package tracing

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/droverhq/drover/sharding"
)

// Tracer starts spans. It is safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	opts   Options
}

// Options configure a Tracer.
type Options struct {
	SampleRatio float64 // of the work that has no parent
	EntityIDs   bool    // spans name their entity
}

// New returns a Tracer. The provider must sample every root span.
func New(provider trace.TracerProvider, opts Options) *Tracer {
	return &Tracer{tracer: provider.Tracer("github.com/droverhq/drover"), opts: opts}
}

// Op is what a span measures.
type Op string

// The operations. docs/operations/tracing.md describes them.
const (
	Ask       Op = "ask"
	Tell      Op = "tell"
	Mailbox   Op = "mailbox"
	Load      Op = "load"
	Handle    Op = "handle"
	Commit    Op = "commit"
	Replicate Op = "replicate"
	Send      Op = "send"
	Effect    Op = "effect"
)

func (op Op) kind() trace.SpanKind {
	switch op {
	case Ask, Send:
		return trace.SpanKindClient
	case Tell:
		return trace.SpanKindProducer
	case Handle, Replicate:
		return trace.SpanKindServer
	default:
		return trace.SpanKindInternal
	}
}

// Subject is what a span is about.
type Subject struct {
	Type   sharding.TypeName
	Entity string    // may be empty
	Since  time.Time // zero: the span begins now
}

type contextKey struct{}

// From returns the trace of a context: its OpenTelemetry span, or else what sharding.WithTrace has set.
func (t *Tracer) From(ctx context.Context) Context {
	if t == nil {
		return ""
	}
	own, _ := ctx.Value(contextKey{}).(Span)
	switch sc := trace.SpanContextFromContext(ctx); {
	case own.span != nil && sc.SpanID() == own.span.SpanContext().SpanID():
		return own.context
	case sc.IsValid():
		return encode(sc, own.context.hops())
	case own.context != "":
		return own.context
	}
	return Parse(sharding.TraceOf(ctx))
}

// OrNew returns c if it is a trace. Otherwise it returns, at the sampling ratio, the parent for a new trace.
func (t *Tracer) OrNew(c Context) Context {
	if c == "" && t != nil && rand.Float64() < t.opts.SampleRatio {
		return newTrace
	}
	return c
}

// Sample is OrNew for the trace of a context.
func (t *Tracer) Sample(ctx context.Context) context.Context {
	if t != nil && t.OrNew(t.From(ctx)) == newTrace {
		return context.WithValue(ctx, contextKey{}, Span{context: newTrace})
	}
	return ctx
}

// Start begins a span. A handler that would be the one after MaxHops counts as work without a parent, and its new
// trace has a link to the old one. So entities that send to each other forever do not grow one endless trace.
func (t *Tracer) Start(parent Context, op Op, of Subject) Span {
	if t == nil || parent == "" {
		return Span{}
	}
	return t.start(parent, op, of)
}

func (t *Tracer) start(parent Context, op Op, of Subject) Span {
	if !parent.Sampled() {
		return Span{context: parent}
	}
	attributes := append(make([]attribute.KeyValue, 0, 2), text("drover.type", string(of.Type)))
	if t.opts.EntityIDs && of.Entity != "" {
		attributes = append(attributes, text("drover.entity.id", of.Entity))
	}
	options := append(make([]trace.SpanStartOption, 0, 4),
		trace.WithSpanKind(op.kind()), trace.WithAttributes(attributes...), trace.WithTimestamp(of.Since))
	hops := parent.hops()
	if op == Handle {
		if hops++; hops > MaxHops {
			options = append(options, trace.WithLinks(trace.Link{SpanContext: parent.decode()}))
			if parent, hops = t.OrNew(""), 1; parent == "" {
				return Span{}
			}
		}
	}
	return t.record(parent, string(op)+" "+string(of.Type), hops, options...)
}

func (t *Tracer) record(parent Context, name string, hops byte, options ...trace.SpanStartOption) Span {
	_, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent.decode()), name, options...)
	return Span{span: span, context: encode(span.SpanContext(), hops)}
}

// maxText bounds the value of an attribute, in bytes.
const maxText = 256

// text makes an attribute of any bytes, which may alias a frame. Invalid UTF-8 would fail the export of a whole batch.
func text(key, value string) attribute.KeyValue {
	return attribute.String(key, strings.Clone(strings.ToValidUTF8(value[:min(len(value), maxText)], "\uFFFD")))
}

// Span is an operation in progress. One that is never ended is never exported.
type Span struct {
	span    trace.Span // nil: it is not recorded
	context Context
}

// Context returns the parent for the work that the span causes.
func (s Span) Context() Context { return s.context }

// Recording reports whether the span is exported.
func (s Span) Recording() bool { return s.span != nil }

// Into returns a context with the span, for From, OpenTelemetry's API and sharding.TraceOf.
func (s Span) Into(ctx context.Context) context.Context {
	c := s.context
	switch {
	case c == "":
		return ctx
	case s.span != nil:
		ctx = trace.ContextWithSpan(ctx, s.span)
	default:
		ctx = trace.ContextWithSpanContext(ctx, c.decode())
	}
	return context.WithValue(sharding.WithTrace(ctx, string(c[:parentSize]), string(c[stateAt:])), contextKey{}, s)
}

// Set adds an attribute, unless its value is empty.
func (s Span) Set(key, value string) {
	if s.span != nil && value != "" {
		s.span.SetAttributes(text(key, value))
	}
}

// SetInt adds an attribute.
func (s Span) SetInt(key string, value int) {
	if s.span != nil {
		s.span.SetAttributes(attribute.Int(key, value))
	}
}

// End completes the span. A refusal with a code is an outcome, and any other error is a failure. Only the first call
// counts.
func (s Span) End(err error) {
	if s.span != nil {
		s.EndAt(time.Time{}, err)
	}
}

// EndAt is End for an operation that has ended earlier.
func (s Span) EndAt(at time.Time, err error) {
	if s.span == nil {
		return
	}
	if refusal, ok := errors.AsType[*sharding.EntityError](err); ok && refusal != nil && refusal.Code != "" {
		s.Set("drover.refusal", refusal.Code)
	} else if err != nil {
		s.fail(errorType(err))
	}
	s.span.End(trace.WithTimestamp(at))
}

func (s Span) fail(errorType string) {
	s.Set("error.type", errorType)
	s.span.SetStatus(codes.Error, "")
}

func errorType(err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "canceled"
	case errors.Is(err, sharding.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, sharding.ErrBadMessage):
		return "bad-message"
	case errors.Is(err, sharding.ErrGone):
		return "unknown-outcome"
	}
	return "failed"
}
