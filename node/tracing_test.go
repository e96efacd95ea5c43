package node

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/tracing/tracingtest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

type (
	purchase struct{ Steps int }
	shelf    struct{ Reserved int }
)

var (
	buy      = durable.Command[purchase, string, int]{Name: "buy"}
	reserved = durable.Command[purchase, durable.Result[int], int]{Name: "reserved"}
	note     = durable.Command[purchase, int, int]{Name: "note"}
	arm      = durable.Command[purchase, int, int]{Name: "arm"}
	bounce   = durable.Command[purchase, int, int]{Name: "bounce"}
	refuse   = durable.Command[purchase, int, int]{Name: "refuse"}
	charge   = durable.Effect[int, int]{Name: "charge"}
	reserve  = durable.Command[shelf, int, int]{Name: "reserve"}
	restock  = durable.Effect[int, int]{Name: "restock"}
)

// shop has a compiled-in kind and a service, and notes the span in which their code runs.
type shop struct {
	*tracingtest.Collector
	seen  sync.Map // traceparents, by the name of the code
	nodes []*member
}

func (s *shop) see(ctx context.Context, code string) {
	traceparent, _ := sharding.TraceOf(ctx)
	s.seen.Store(code, traceparent)
}

func (s *shop) purchases() sharding.Kind {
	count := func(p *purchase) (int, error) { p.Steps++; return p.Steps, nil }
	return durable.New("purchase", durable.Options[purchase]{},
		durable.On(buy, func(p *purchase, t *durable.Turn, item string) (int, error) {
			reserve.Send(t, durable.Ref[shelf]{Type: "stock", ID: item}, 1, reserved)
			charge.Start(t, 1, nil)
			return count(p)
		}),
		durable.On(reserved, func(p *purchase, _ *durable.Turn, _ durable.Result[int]) (int, error) {
			return count(p)
		}),
		durable.On(note, func(p *purchase, _ *durable.Turn, _ int) (int, error) { return count(p) }),
		durable.On(arm, func(p *purchase, t *durable.Turn, _ int) (int, error) {
			note.At(t, t.Now(), 0)
			return 0, note.Tell(t, durable.Ref[purchase]{Type: "order", ID: "told"}, 0)
		}),
		durable.On(bounce, func(_ *purchase, t *durable.Turn, left int) (int, error) {
			if left > 1 {
				bounce.Send(t, durable.Ref[purchase]{Type: "order", ID: "b" + strconv.Itoa(left%2)}, left-1, nil)
			}
			return 0, nil
		}),
		durable.On(refuse, func(*purchase, *durable.Turn, int) (int, error) {
			return 0, &durable.Error{Code: "sold-out", Text: "a secret"}
		}),
		durable.Outside[purchase](charge, func(ctx context.Context, _ string, _ int) (int, error) {
			sc := trace.SpanContextFromContext(ctx)
			s.seen.Store("charge", fmt.Sprintf("00-%s-%s-%s", sc.TraceID(), sc.SpanID(), sc.TraceFlags()))
			return 0, nil
		}),
	)
}

func (s *shop) serveStock(t *testing.T) *httptest.Server {
	handler, err := service.NewHandler(durable.New("stock", durable.Options[shelf]{},
		durable.On(reserve, func(sh *shelf, t *durable.Turn, n int) (int, error) {
			s.see(t, "reserve "+strconv.Itoa(n))
			if sh.Reserved += n; n == 1 {
				restock.Start(t, n, nil)
			}
			return sh.Reserved, nil
		}),
		durable.Outside[shelf](restock, func(ctx context.Context, _ string, _ int) (int, error) {
			s.see(ctx, "restock")
			return 0, nil
		}),
	))
	require.NoError(t, err)
	return bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if traceparent := r.Header.Get("Traceparent"); traceparent != "" {
			s.seen.Store("header", traceparent)
		}
		handler.ServeHTTP(w, r)
	}))
}

const callerSpan = "00f067aa0ba902b7"

func traceID(n int) string { return fmt.Sprintf("%032x", n) }

func traceparent(n int) string { return "00-" + traceID(n) + "-" + callerSpan + "-01" }

func (m *member) postTraced(t *testing.T, path, body, traceparent string) int {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+m.addr.HTTP+"/entities/"+path,
		strings.NewReader(body))
	require.NoError(t, err)
	r.Close = true
	r.Header.Set("Traceparent", traceparent)
	r.Header.Set("Tracestate", "vendor=1")
	response, err := bubble.Client(t).Do(r)
	require.NoError(t, err)
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	require.NoError(t, err)
	return response.StatusCode
}

func spanLabel(s tracingtest.Span) string {
	label := s.Attributes["drover.node"] + ": " + s.Name
	for _, key := range []string{"drover.cause", "drover.command", "drover.effect", "drover.forwarded_to",
		"drover.refusal", "error.type", "http.response.status_code"} {
		if value := s.Attributes[key]; value != "" {
			label += " " + value
		}
	}
	return label
}

// TestTraceAcrossThreeNodes has node a take the requests, b own the orders, c own the stock, and each of the two keep
// the standbys of the other.
func TestTraceAcrossThreeNodes(t *testing.T) {
	t.Parallel()
	s := &shop{Collector: tracingtest.Start(t)}
	stock := s.serveStock(t)
	defer stock.Close()
	f := newFleet(t)
	f.more = []sharding.Kind{s.purchases()}
	start := func(name string, hosts ...string) *member {
		c := f.keeping(name)
		c.Migration.PauseCPU, c.Migration.PauseLatency = 100, 0
		c.Roles = append(c.Roles, hosts...)
		order := c.Types[0]
		order.Name, order.Entity, order.Shards, order.Standby, order.Role = "order", "purchase", 1, 1, "host"
		shelves := order
		shelves.Name, shelves.Entity, shelves.URL, shelves.Service.Timeout = "stock", "http", stock.URL, patience
		plain := f.config(name).Types[0]
		plain.Role = "host"
		c.Types = []Type{order, shelves, plain}
		if c.Telemetry.Endpoint, c.Telemetry.SampleRatio = s.HTTP, 0; name == "b" {
			c.Telemetry.Endpoint, c.Telemetry.Protocol, c.Telemetry.SampleRatio = s.GRPC, "grpc", 1
		}
		m := f.start(c)
		f.settled()
		s.nodes = append(s.nodes, m)
		return m
	}
	b := start("b", "host")
	a := start("a")
	require.Equal(t, 200, a.postTraced(t, "order/alice", `{"note":0}`, ""))
	require.Equal(t, 200, a.postTraced(t, "order/told", `{"note":0}`, ""))
	a.add(t, "alice", 1)
	require.Equal(t, 200, a.postTraced(t, "stock/coffee", `{"reserve":0}`, ""))
	c := start("c", "host")
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(f.all(), func(m *member) bool {
			order, stock := m.data.Record("order", 0).Copies, m.data.Record("stock", 0).Copies
			return order == nil || stock == nil || len(order.Set) != 2 || len(stock.Set) != 2
		})
	}, patience, poll)
	_, err := client.Call(t.Context(), a.api(t), spec.MoveShard, spec.PlaceRequest{Type: "stock", Shard: 0, Node: "c"})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(f.all(), func(m *member) bool {
			home := m.data.Record("stock", 0)
			return home.Owner != c.self || home.State != protocol.Homed || len(home.Copies.Set) != 2
		})
	}, patience, poll)
	require.Equal(t, 200, a.postTraced(t, "stock/coffee", `{"reserve":0}`, ""))

	require.Equal(t, 200, a.postTraced(t, "order/alice", `{"buy":"tea"}`, traceparent(1)))
	s.awaitTree(t, 1, `
a: POST /entities/{type}/{id} 200
  a: ask order b
    b: handle order request buy
      b: commit order
        c: replicate order
      b: effect order charge
      b: handle order answer reserved
        b: commit order
          c: replicate order
      b: send stock
        c: handle stock send reserve
          c: commit stock
            b: replicate stock
          c: effect stock restock
        c: load stock
        c: mailbox stock
    b: mailbox order
`)
	s.ranIn(t, 1, "charge", "b: effect order charge")
	s.ranIn(t, 1, "reserve 1", "c: handle stock send reserve")
	s.ranIn(t, 1, "restock", "c: effect stock restock")
	s.ranIn(t, 1, "header", "c: effect stock restock")

	t.Log("The lines of a batch share a call of the service; a refusal; a tell, and an alarm with a trace of its own.")
	lines := `{"id":"coffee","message":{"reserve":2}}` + "\n" + `{"id":"coffee","message":{"reserve":3}}`
	require.Equal(t, 200, c.postTraced(t, "stock", lines, traceparent(2)))
	require.Equal(t, 422, b.postTraced(t, "order/told", `{"refuse":0}`, traceparent(3)))
	require.Equal(t, 202, b.postTraced(t, "order/alice?mode=tell", `{"arm":0}`, traceparent(4)))
	t.Log("Go callers pass OpenTelemetry's context or the header's value, here to a plain entity.")
	caller := trace.SpanContextConfig{TraceID: trace.TraceID{15: 5}, TraceFlags: trace.FlagsSampled}
	caller.SpanID, _ = trace.SpanIDFromHex(callerSpan)
	for _, ctx := range []context.Context{
		trace.ContextWithSpanContext(t.Context(), trace.NewSpanContext(caller)),
		sharding.WithTrace(t.Context(), traceparent(6), ""),
	} {
		_, err := a.region().Entity("alice").Ask(ctx, entry{})
		require.NoError(t, err)
	}
	t.Log("A chain of Sends goes on in a new trace. A trace that is not sampled reaches the service, and has no spans.")
	require.Equal(t, 200, b.postTraced(t, "order/b1", fmt.Sprintf(`{"bounce":%d}`, tracing.MaxHops+2), traceparent(7)))
	unsampled := strings.TrimSuffix(traceparent(8), "1") + "0"
	require.Equal(t, 200, b.postTraced(t, "stock/coffee", `{"reserve":8}`, unsampled))
	seen, _ := s.seen.Load("reserve 8")
	assert.Equal(t, unsampled, seen)

	line := `  c: ask stock
    c: handle stock request reserve
      c: commit stock
        b: replicate stock
    c: mailbox stock
`
	s.awaitTree(t, 2, "\nc: POST /entities/{type} 200\n"+line+line)
	s.ranIn(t, 2, "reserve 2", "c: handle stock request reserve")
	s.ranIn(t, 2, "reserve 3", "c: handle stock request reserve")
	s.awaitTree(t, 3, `
b: POST /entities/{type}/{id} 422
  b: ask order sold-out
    b: handle order request refuse sold-out
    b: mailbox order
`)
	s.awaitTree(t, 4, `
b: POST /entities/{type}/{id} 202
  b: tell order
    b: handle order request arm
      b: commit order
        c: replicate order
      b: tell order
        b: handle order request note
          b: commit order
            c: replicate order
        b: mailbox order
    b: mailbox order
`)
	for _, n := range []int{5, 6} {
		s.awaitTree(t, n, "\na: ask ledger b\n  b: handle ledger\n  b: mailbox ledger\n")
	}
	s.awaitRoot(t, "b: handle order alarm note")
	assert.Equal(t, []string{traceID(7)}, s.awaitRoot(t, "b: handle order send bounce").Links)
	assert.Equal(t, tracing.MaxHops, strings.Count(s.Tree(traceID(7), callerSpan, spanLabel), "handle order"))

	for _, span := range s.Spans() {
		assert.NotEqual(t, traceID(8), span.Trace)
		assert.Equal(t, "drover", span.Attributes["service.name"])
		assert.NotRegexp(t, "alice|tea|coffee|secret", slices.Collect(maps.Values(span.Attributes)))
		if span.Trace == traceID(1) {
			assert.Equal(t, "vendor=1", span.State)
		}
	}
	assert.Regexp(t, `\ndrover_spans_exported_total [1-9]`, scrape(t, a.addr.HTTP))
}

func (s *shop) awaitTree(t *testing.T, n int, want string) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		lines := strings.Split(s.Tree(traceID(n), callerSpan, spanLabel), "\n")
		// An owner repeats a record whose acknowledgement is late, and each delivery has a span.
		lines = slices.CompactFunc(lines, func(a, b string) bool { return a == b && strings.Contains(a, "replicate") })
		wanted := strings.Split(strings.TrimPrefix(want, "\n"), "\n")
		// On a machine that stalls, an owner may go on without its standby.
		if slices.ContainsFunc(s.nodes, func(m *member) bool { return m.log.contains("event=copy_failed") }) {
			isStandby := func(line string) bool { return strings.Contains(line, "replicate") }
			wanted, lines = slices.DeleteFunc(wanted, isStandby), slices.DeleteFunc(lines, isStandby)
		}
		assert.Equal(t, strings.Join(wanted, "\n"), strings.Join(lines, "\n"))
	}, patience, 5*poll)
}

func (s *shop) awaitRoot(t *testing.T, label string) (root tracingtest.Span) {
	t.Helper()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(s.Spans(), func(span tracingtest.Span) bool {
			root = span
			return span.Parent == "" && spanLabel(span) == label
		})
	}, patience, 5*poll)
	return root
}

// ranIn checks that code was given the traceparent of a span.
func (s *shop) ranIn(t *testing.T, n int, code, label string) {
	t.Helper()
	var traceparents []any
	for _, span := range s.Spans() {
		if span.Trace == traceID(n) && spanLabel(span) == label {
			traceparents = append(traceparents, "00-"+span.Trace+"-"+span.ID+"-01")
		}
	}
	seen, _ := s.seen.Load(code)
	assert.Contains(t, traceparents, seen, code)
}

// BenchmarkTracing asks a counter in memory on the same node.
func BenchmarkTracing(b *testing.B) {
	collector := bubble.Serve(b, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	defer collector.Close()
	for _, mode := range []struct {
		name, endpoint string
		ratio          float64
	}{{"off", "", 0}, {"unsampled", collector.URL, 0}, {"sampled", collector.URL, 1}} {
		b.Run(mode.name, func(b *testing.B) {
			c, counter := config.Default(), config.DefaultType()
			counter.Name, counter.Entity = "counter", "counter"
			c.Name, c.DataDir, c.Types = "a", b.TempDir(), []Type{counter}
			c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
			c.Telemetry.Endpoint, c.Telemetry.SampleRatio = mode.endpoint, mode.ratio
			n, err := New(c, Options{Logger: slog.New(slog.DiscardHandler)})
			require.NoError(b, err)
			ctx, stop := context.WithCancel(context.Background())
			done := make(chan error)
			go func() { done <- n.Run(ctx) }()
			defer func() { stop(); <-done }()
			add := []byte("\x01" + `{"add":1}`)
			ask := func() bool { _, err := n.AskEntity(ctx, "counter", "c", add); return err == nil }
			require.Eventually(b, ask, patience, poll)
			b.ReportAllocs()
			for b.Loop() {
				if !ask() {
					b.Fatal("an ask has failed")
				}
			}
		})
	}
}
