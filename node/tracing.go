package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/tracing/otlp"
	"github.com/droverhq/drover/internal/config"
)

// traces is the export of spans. Both fields are nil without telemetry.endpoint.
type traces struct {
	tracer   *tracing.Tracer
	exporter *otlp.Exporter
}

// openTracing comes before the components that record spans, so that it is closed after them.
func (n *Node) openTracing(ctx context.Context, s *startup) error {
	t := n.cfg.Telemetry
	if t.Endpoint == "" {
		return nil
	}
	if name := otlp.DisabledBy(); name != "" {
		n.log.Info("tracing is turned off by the environment", "variable", name)
		return nil
	}
	t.Protocol = otlp.Protocol(t.Protocol)
	exporter, err := otlp.Open(ctx, otlp.Config{
		Options:  tracing.Options{SampleRatio: t.SampleRatio, EntityIDs: t.EntityIDs},
		Endpoint: t.Endpoint,
		GRPC:     config.UsesGRPC(t),
		Headers:  config.CollectorHeaders(t),
		Cluster:  n.cfg.Cluster,
		Node:     string(n.self.Node),
		Version:  buildinfo.Version(),
		Logger:   n.log,
	})
	if err != nil {
		return fmt.Errorf("telemetry.endpoint: %w", err)
	}
	n.traces = traces{tracer: exporter.Tracer, exporter: exporter}
	s.add("the export of spans", func() error { exporter.Close(); return nil })
	return nil
}
