package tracing

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/droverhq/drover/sharding"
)

const (
	ids     = "-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
	sampled = "00" + ids + "01"
)

func headersOf(c Context) [2]string {
	traceparent, tracestate := sharding.TraceOf(Span{context: c}.Into(context.Background()))
	return [2]string{traceparent, tracestate}
}

func TestParse(t *testing.T) {
	entry := "=" + strings.Repeat("x", 200)
	for in, want := range map[[2]string][2]string{
		{sampled, "a=1, b=2"}:          {sampled, "a=1,b=2"},
		{"00" + ids + "00"}:            {"00" + ids + "00"},
		{"07" + ids + "01-later"}:      {sampled},
		{sampled, "no entry"}:          {sampled},
		{sampled, "a=1\r\nInjected:1"}: {sampled},

		{sampled, "a" + entry + ",b" + entry + ",c" + entry}: {sampled, "a" + entry + ",b" + entry},

		{"", "a=1"}:                {},
		{"ff" + ids + "01"}:        {},
		{sampled + "-later"}:       {},
		{strings.ToUpper(sampled)}: {},

		{"00-" + strings.Repeat("0", 32) + "-00f067aa0ba902b7-01"}: {},
	} {
		assert.Equal(t, want, headersOf(Parse(in[0], in[1])), in)
	}
}

func FuzzContext(f *testing.F) {
	f.Add(sampled, "a=1")
	f.Add(sampled+"\x40", "")
	tracer := New(sdk.NewTracerProvider(), Options{})
	f.Fuzz(func(t *testing.T, traceparent, tracestate string) {
		c := Parse(traceparent, tracestate)
		require.Equal(t, c, Received(string(c)))
		require.Equal(t, c, encode(c.decode(), 0))
		tracer.Start(Received(traceparent+tracestate), Handle, Subject{}).Into(t.Context())
	})
}

func TestSampling(t *testing.T) {
	for _, c := range []struct {
		ratio   float64
		parents []string
		want    bool
	}{
		{0, nil, false},
		{1, nil, true},
		{0, []string{sampled}, true},
		{1, []string{"00" + ids + "00"}, false},
		{1, []string{"nonsense"}, true},
		{0, []string{sampled, sampled}, false},
	} {
		tracer := New(sdk.NewTracerProvider(), Options{SampleRatio: c.ratio})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		r.Header["Traceparent"] = c.parents
		assert.Equal(t, c.want, tracer.StartHTTP(r, "/").Recording(), c)
		ctx := tracer.Sample(sharding.WithTrace(t.Context(), strings.Join(c.parents, ","), ""))
		assert.Equal(t, c.want, tracer.Start(tracer.From(ctx), Ask, Subject{}).Recording(), c)
	}
}

func TestFromPrefersTheProgramsOwnSpan(t *testing.T) {
	provider := sdk.NewTracerProvider()
	tracer := New(provider, Options{})
	handler := tracer.Start(Parse(sampled, ""), Handle, Subject{})
	ctx := handler.Into(t.Context())
	assert.Equal(t, handler.Context(), tracer.From(ctx))
	ctx, own := provider.Tracer("program").Start(ctx, "own")
	assert.Equal(t, own.SpanContext().SpanID(), tracer.From(ctx).decode().SpanID())
	assert.EqualValues(t, 1, tracer.From(ctx).hops())
}

func TestNoAllocationsOutsideOfATrace(t *testing.T) {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	for _, tracer := range []*Tracer{nil, New(sdk.NewTracerProvider(), Options{})} {
		assert.Zero(t, testing.AllocsPerRun(10, func() {
			tracer.StartHTTP(r, "/").EndHTTP(http.StatusOK)
			span := tracer.Start(tracer.From(tracer.Sample(r.Context())), Ask, Subject{})
			span.Into(r.Context())
			span.End(nil)
		}))
	}
}
