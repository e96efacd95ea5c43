package tracing

import (
	"context"
	"encoding/hex"
	"strings"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Context names a span in the form that travels between nodes: a traceparent of version 00, one byte that counts the
// handlers that the trace has passed, and a tracestate. The empty Context is no trace.
type Context string

const (
	parentSize = 55
	stateAt    = parentSize + 1

	// MaxState is the most bytes of a tracestate that are passed on.
	MaxState = 512
	// MaxHops is the longest chain of handlers in one trace. It fits into a byte of ASCII.
	MaxHops = 64

	// newTrace is the parent of a root span. Start never returns it.
	newTrace Context = "new"
)

// Parse reads the values of the W3C headers. It returns no trace for an invalid traceparent, ignores an invalid
// tracestate, and removes the last entries of a long one.
func Parse(traceparent, tracestate string) Context {
	if traceparent == "" {
		return ""
	}
	headers := propagation.MapCarrier{"traceparent": traceparent, "tracestate": bounded(tracestate)}
	return encode(trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), headers)), 0)
}

// Received returns the Context that another node has sent, or no trace if it cannot be one.
func Received(s string) Context {
	if len(s) < stateAt || len(s) > stateAt+MaxState {
		return ""
	}
	return Context(s)
}

func bounded(tracestate string) string {
	if len(tracestate) <= MaxState {
		return tracestate
	}
	return tracestate[:max(strings.LastIndexByte(tracestate[:MaxState+1], ','), 0)]
}

func encode(sc trace.SpanContext, hops byte) Context {
	if !sc.IsValid() {
		return ""
	}
	traceID, spanID := sc.TraceID(), sc.SpanID()
	b := append(make([]byte, 0, stateAt), "00-"...)
	b = append(hex.AppendEncode(b, traceID[:]), '-')
	b = append(hex.AppendEncode(b, spanID[:]), '-')
	b = append(hex.AppendEncode(b, []byte{byte(sc.TraceFlags())}), hops)
	return Context(string(b) + bounded(sc.TraceState().String()))
}

// decode returns an invalid span context if c is none.
func (c Context) decode() trace.SpanContext {
	if len(c) < stateAt {
		return trace.SpanContext{}
	}
	cfg := trace.SpanContextConfig{Remote: true}
	cfg.TraceID, _ = trace.TraceIDFromHex(string(c[3:35]))
	cfg.SpanID, _ = trace.SpanIDFromHex(string(c[36:52]))
	cfg.TraceState, _ = trace.ParseTraceState(string(c[stateAt:]))
	cfg.TraceFlags = c.flags()
	return trace.NewSpanContext(cfg)
}

func (c Context) flags() trace.TraceFlags {
	var flags [1]byte
	if len(c) >= stateAt {
		_, _ = hex.Decode(flags[:], []byte(c[parentSize-2:parentSize]))
	}
	return trace.TraceFlags(flags[0])
}

func (c Context) hops() byte {
	if len(c) < stateAt {
		return 0
	}
	return c[parentSize]
}

// Sampled reports whether the spans below c are recorded.
func (c Context) Sampled() bool { return c != "" && (c == newTrace || c.flags().IsSampled()) }
