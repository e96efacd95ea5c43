// Package otlp sends a node's spans to a collector. It is the only importer of the OpenTelemetry SDK, and leaves
// OpenTelemetry's global provider to the program that embeds the node.
//
// One goroutine, the SDK's, exports batches until Close. Nothing else waits for the collector: a span that finds the
// queue full is dropped.
package otlp

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/tracing"
)

const (
	maxQueue      = 8192 // spans
	maxBatch      = 1024
	exportEvery   = time.Second
	exportTimeout = 10 * time.Second // by default
	closeTimeout  = time.Second
	maxErrorText  = 300
)

// Config opens an Exporter.
type Config struct {
	tracing.Options
	Endpoint string // an http or https URL
	GRPC     bool
	Headers  map[string]string // empty: those of OTEL_EXPORTER_OTLP_HEADERS

	Cluster, Node, Version string
	Logger                 *slog.Logger
}

// Exporter owns a Tracer and its connection to the collector.
type Exporter struct {
	Tracer *tracing.Tracer

	provider *sdk.TracerProvider
	log      *slog.Logger
	redactor *strings.Replacer
	warned   logging.Limiter
	ctx      context.Context // ends when Close gives up
	cancel   context.CancelFunc

	queued                      atomic.Int64
	exported, overflown, failed atomic.Uint64
}

// Open starts an exporter. It does not wait for the collector.
func Open(ctx context.Context, cfg Config) (*Exporter, error) {
	redactor, err := newRedactor(cfg.Headers)
	if err != nil {
		return nil, err
	}
	client, err := newClient(cfg)
	if err != nil {
		return nil, err
	}
	to, err := otlptrace.New(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("%w: check the variables OTEL_EXPORTER_OTLP_*", err)
	}
	origin, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "drover"),
		attribute.String("service.version", cfg.Version),
		attribute.String("service.instance.id", cfg.Node),
		attribute.String("drover.node", cfg.Node),
		attribute.String("drover.cluster", cfg.Cluster),
	), resource.WithFromEnv())
	if err != nil {
		cfg.Logger.Warn("some of OTEL_RESOURCE_ATTRIBUTES is ignored", "error", err)
	}
	origin = validUTF8(origin)
	e := &Exporter{log: cfg.Logger, redactor: redactor, warned: logging.Limiter{Every: time.Minute}}
	e.ctx, e.cancel = context.WithCancel(context.WithoutCancel(ctx))
	batcher := sdk.NewBatchSpanProcessor(sender{to, e}, sdk.WithMaxQueueSize(maxQueue),
		sdk.WithMaxExportBatchSize(maxBatch), sdk.WithBatchTimeout(exportEvery), sdk.WithExportTimeout(batchTimeout()))
	e.provider = sdk.NewTracerProvider(sdk.WithResource(origin), sdk.WithSpanProcessor(admission{batcher, e}),
		sdk.WithSampler(sdk.ParentBased(sdk.AlwaysSample()))) // the Tracer applies the ratio before it starts a root
	e.Tracer = tracing.New(e.provider, cfg.Options)
	return e, nil
}

// validUTF8 repairs a resource from the environment. Otherwise no batch could be encoded.
func validUTF8(r *resource.Resource) *resource.Resource {
	var valid []attribute.KeyValue
	for _, a := range r.Attributes() {
		key, value := strings.ToValidUTF8(string(a.Key), "\uFFFD"), strings.ToValidUTF8(a.Value.AsString(), "\uFFFD")
		valid = append(valid, attribute.String(key, value))
	}
	return resource.NewWithAttributes(r.SchemaURL(), valid...)
}

func newClient(cfg Config) (otlptrace.Client, error) {
	u, err := url.Parse(cfg.Endpoint)
	if err != nil {
		return nil, err
	}
	retry := otlptracehttp.RetryConfig{
		Enabled: true, InitialInterval: time.Second / 2, MaxInterval: 2 * time.Second, MaxElapsedTime: 5 * time.Second,
	}
	if cfg.GRPC {
		options := []otlptracegrpc.Option{
			otlptracegrpc.WithEndpointURL(cfg.Endpoint), otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig(retry)),
		}
		if len(cfg.Headers) > 0 {
			options = append(options, otlptracegrpc.WithHeaders(cfg.Headers))
		}
		return otlptracegrpc.NewClient(options...), nil
	}
	const path = "/v1/traces"
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), path) + path
	options := []otlptracehttp.Option{otlptracehttp.WithEndpointURL(u.String()), otlptracehttp.WithRetry(retry)}
	if len(cfg.Headers) > 0 {
		options = append(options, otlptracehttp.WithHeaders(cfg.Headers))
	}
	return otlptracehttp.NewClient(options...), nil
}

// Counts are the spans that have ended, by what became of them.
type Counts struct{ Exported, QueueFull, ExportFailed uint64 }

// Counts returns the totals since Open. A nil Exporter has none.
func (e *Exporter) Counts() Counts {
	if e == nil {
		return Counts{}
	}
	return Counts{Exported: e.exported.Load(), QueueFull: e.overflown.Load(), ExportFailed: e.failed.Load()}
}

// Close exports the spans in the queue, and gives up after a second.
func (e *Exporter) Close() {
	defer e.cancel()
	ctx, cancel := context.WithTimeout(e.ctx, closeTimeout)
	defer cancel()
	if e.provider.Shutdown(ctx) != nil {
		e.log.Warn("the last spans were not exported: the collector did not answer in time")
	}
}

// admission keeps the SDK's queue from overflowing, because the SDK does not say how many spans it drops.
type admission struct {
	sdk.SpanProcessor
	e *Exporter
}

func (a admission) OnEnd(s sdk.ReadOnlySpan) {
	if a.e.queued.Add(1) > maxQueue {
		a.e.queued.Add(-1)
		a.e.overflown.Add(1)
		return
	}
	a.SpanProcessor.OnEnd(s)
}

// sender counts and logs what becomes of a batch. It returns no errors, since the SDK would print each of them.
type sender struct {
	to sdk.SpanExporter
	e  *Exporter
}

func (s sender) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	e := s.e
	defer e.queued.Add(-int64(len(spans)))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)()
	err := e.ctx.Err()
	if err == nil {
		err = s.to.ExportSpans(ctx, spans)
	}
	failed := failedSpans(err, uint64(len(spans)))
	if err != nil && e.ctx.Err() == nil {
		e.warn(err, failed > 0)
	}
	e.exported.Add(uint64(len(spans)) - failed)
	e.failed.Add(failed)
	return nil
}

// partialSuccess matches the exporters' error for a batch that was accepted in part, or whole with a warning. Its type
// is internal to them.
var partialSuccess = regexp.MustCompile(`(?s)^traces export: OTLP partial success: .* \((\d+) spans rejected\)$`)

// failedSpans returns how many spans of a batch the collector has not accepted.
func failedSpans(err error, batch uint64) uint64 {
	if err == nil {
		return 0
	}
	if match := partialSuccess.FindStringSubmatch(err.Error()); match != nil {
		rejected, _ := strconv.ParseUint(match[1], 10, 64) // the largest value if it is out of range
		return min(rejected, batch)
	}
	return batch
}

func (e *Exporter) warn(err error, dropped bool) {
	text := fmt.Sprintf("%.*s", maxErrorText, e.redactor.Replace(err.Error()))
	if !dropped {
		if ok, hidden := e.warned.Pass("warning"); ok {
			e.log.Warn("the collector has accepted spans with a warning", "warning", text, "repeated", hidden)
		}
	} else if ok, hidden := e.warned.Pass("export"); ok {
		e.log.Warn("spans are dropped: the export has failed", "error", text,
			"hint", "check the collector, telemetry.endpoint and telemetry.protocol", "repeated", hidden)
	}
}

func (s sender) Shutdown(ctx context.Context) error {
	_ = s.to.Shutdown(ctx) // it only closes the connection
	return nil
}
