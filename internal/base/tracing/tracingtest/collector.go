// Package tracingtest has an OTLP collector for tests.
package tracingtest

import (
	"context"
	"encoding/hex"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// Span is a span as it has arrived. IDs are hexadecimal.
type Span struct {
	Trace, ID, Parent, State, Name string
	Failed                         bool
	Links                          []string          // trace IDs
	Attributes                     map[string]string // with those of its resource
	Authorization                  string            // the header of its export
}

// Collector receives spans over HTTP and gRPC on loopback, until the test ends.
type Collector struct {
	HTTP, GRPC string // URLs

	mu    sync.Mutex
	spans []Span
}

// Start starts a collector.
func Start(t testing.TB) *Collector {
	c := &Collector{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(w http.ResponseWriter, r *http.Request) {
		var request collector.ExportTraceServiceRequest
		if body, err := io.ReadAll(r.Body); err != nil || proto.Unmarshal(body, &request) != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		c.add(&request, r.Header.Get("Authorization"))
	})
	web := httptest.NewServer(mux)
	t.Cleanup(web.Close)

	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	collector.RegisterTraceServiceServer(server, &service{c: c})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	c.HTTP, c.GRPC = web.URL, "http://"+l.Addr().String()
	return c
}

type service struct {
	collector.UnimplementedTraceServiceServer
	c *Collector
}

func (s *service) Export(ctx context.Context, r *collector.ExportTraceServiceRequest) (
	*collector.ExportTraceServiceResponse, error,
) {
	s.c.add(r, strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ","))
	return &collector.ExportTraceServiceResponse{}, nil
}

func (c *Collector) add(r *collector.ExportTraceServiceRequest, authorization string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range r.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				span := Span{
					Trace: hex.EncodeToString(s.GetTraceId()), ID: hex.EncodeToString(s.GetSpanId()),
					Parent: hex.EncodeToString(s.GetParentSpanId()), State: s.GetTraceState(), Name: s.GetName(),
					Failed:        s.GetStatus().GetCode() == trace.Status_STATUS_CODE_ERROR,
					Attributes:    texts(slices.Concat(resource.GetResource().GetAttributes(), s.GetAttributes())),
					Authorization: authorization,
				}
				for _, link := range s.GetLinks() {
					span.Links = append(span.Links, hex.EncodeToString(link.GetTraceId()))
				}
				c.spans = append(c.spans, span)
			}
		}
	}
}

func texts(attributes []*common.KeyValue) map[string]string {
	m := map[string]string{}
	for _, a := range attributes {
		m[a.GetKey()] = a.GetValue().GetStringValue()
		if n, ok := a.GetValue().GetValue().(*common.AnyValue_IntValue); ok {
			m[a.GetKey()] = strconv.FormatInt(n.IntValue, 10)
		}
	}
	return m
}

// Spans returns all that have arrived.
func (c *Collector) Spans() []Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.spans)
}

// Tree draws the spans of a trace below a parent, one label a line, with siblings in alphabetical order.
func (c *Collector) Tree(traceID, parent string, label func(Span) string) string {
	spans := c.Spans()
	var below func(parent, indent string) string
	below = func(parent, indent string) string {
		var children []string
		for _, s := range spans {
			if s.Trace == traceID && s.Parent == parent {
				children = append(children, indent+label(s)+"\n"+below(s.ID, indent+"  "))
			}
		}
		slices.Sort(children)
		return strings.Join(children, "")
	}
	return below(parent, "")
}

// PartialSuccess returns the body of a response that rejects some spans, or only warns.
func PartialSuccess(t testing.TB, rejected int64, message string) []byte {
	body, err := proto.Marshal(&collector.ExportTraceServiceResponse{
		PartialSuccess: &collector.ExportTracePartialSuccess{RejectedSpans: rejected, ErrorMessage: message},
	})
	require.NoError(t, err)
	return body
}
