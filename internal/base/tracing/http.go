package tracing

import (
	"net"
	"net/http"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/trace"
)

// StartHTTP begins the server span of a request to a route, with the attributes of the semantic conventions for HTTP.
// The path holds an entity's ID, so it is left out unless Options.EntityIDs is set.
func (t *Tracer) StartHTTP(r *http.Request, route string) Span {
	if t == nil {
		return Span{}
	}
	var parent Context
	if parents := r.Header["Traceparent"]; len(parents) == 1 {
		parent = Parse(parents[0], strings.Join(r.Header["Tracestate"], ","))
	}
	if parent = t.OrNew(parent); !parent.Sampled() {
		return Span{context: parent}
	}
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	client, _, _ := net.SplitHostPort(r.RemoteAddr)
	s := t.record(parent, r.Method+" "+route, 0, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
		text("http.request.method", r.Method),
		text("http.route", route),
		text("url.scheme", scheme),
		text("client.address", client),
		text("network.protocol.version", strings.TrimPrefix(strings.Replace(r.Proto, "2.0", "2", 1), "HTTP/")),
	))
	s.Set("user_agent.original", r.UserAgent())
	if t.opts.EntityIDs {
		s.Set("url.path", r.URL.EscapedPath())
	}
	return s
}

// EndHTTP completes a server span. status is 0 if no response was written.
func (s Span) EndHTTP(status int) {
	if s.span == nil {
		return
	}
	if status != 0 {
		s.SetInt("http.response.status_code", status)
	}
	if status >= http.StatusInternalServerError {
		s.fail(strconv.Itoa(status))
	}
	s.span.End()
}
