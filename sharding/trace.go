package sharding

import "context"

// WithTrace returns a context whose requests continue a trace, given as the values of the W3C headers traceparent and
// tracestate. Invalid values are ignored. A node prefers an OpenTelemetry span in the context, if there is one.
func WithTrace(ctx context.Context, traceparent, tracestate string) context.Context {
	return context.WithValue(ctx, traceKey{}, [2]string{traceparent, tracestate})
}

// TraceOf returns what WithTrace has set. For the context of a handler or an effect, that is its span. Both values are
// empty if there is no trace.
func TraceOf(ctx context.Context) (traceparent, tracestate string) {
	t, _ := ctx.Value(traceKey{}).([2]string)
	return t[0], t[1]
}

type traceKey struct{}
