package otlp_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/tracing/otlp"
	"github.com/droverhq/drover/internal/base/tracing/tracingtest"
)

const (
	parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

	patience = time.Minute
	poll     = 10 * time.Millisecond
)

func open(t testing.TB, cfg otlp.Config) (*otlp.Exporter, *bytes.Buffer) {
	log := &bytes.Buffer{}
	cfg.Logger, cfg.Node, cfg.Cluster, cfg.Version = slog.New(slog.NewTextHandler(log, nil)), "a", "shop", "1.2.3"
	e, err := otlp.Open(context.Background(), cfg)
	require.NoError(t, err)
	t.Cleanup(e.Close)
	return e, log
}

func record(e *otlp.Exporter, spans int) {
	trace := tracing.Parse(parent, "")
	for range spans {
		e.Tracer.Start(trace, tracing.Handle, tracing.Subject{Type: "cart", Entity: "\xffal"}).End(errors.New("secret"))
	}
}

func TestExport(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test")
	t.Setenv("OTEL_SERVICE_NAME", "carts")
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20env")
	global := otel.GetTracerProvider()
	c := tracingtest.Start(t)
	file := map[string]string{"Authorization": "Bearer file"}
	for i, cfg := range []otlp.Config{
		{Endpoint: c.HTTP},
		{Endpoint: c.HTTP + "/v1/traces", Headers: file},
		{Endpoint: c.GRPC, GRPC: true},
		{Endpoint: c.GRPC, GRPC: true, Headers: file},
	} {
		cfg.EntityIDs = true
		e, _ := open(t, cfg)
		record(e, 1)
		require.Eventually(t, func() bool { return e.Counts() == otlp.Counts{Exported: 1} }, patience, poll)
		span := c.Spans()[i]
		assert.Equal(t, []string{"Bearer env", "Bearer file"}[i%2], span.Authorization)
		assert.True(t, span.Failed)
		assert.Subset(t, span.Attributes, map[string]string{
			"service.name": "carts", "service.version": "1.2.3", "drover.node": "a", "drover.cluster": "shop",
			"deployment.environment.name": "test", "drover.entity.id": "\uFFFDal", "error.type": "failed",
		})
	}
	assert.Equal(t, global, otel.GetTracerProvider())
}

func TestHangingCollector(t *testing.T) {
	t.Parallel()
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}))
	defer collector.Close() // waits for the export, which Close has to abandon
	e, log := open(t, otlp.Config{Endpoint: collector.URL})
	record(e, 10000)
	assert.Equal(t, otlp.Counts{QueueFull: 10000 - 8192}, e.Counts())
	e.Close()
	require.Eventually(t, func() bool { return e.Counts().ExportFailed == 8192 }, patience, poll)
	assert.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
}

func TestRejectingCollector(t *testing.T) {
	t.Parallel()
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, strings.Repeat("no ", 5000), http.StatusUnauthorized)
	}))
	defer collector.Close()
	e, log := open(t, otlp.Config{Endpoint: collector.URL})
	record(e, 3000)
	require.Eventually(t, func() bool { return e.Counts() == otlp.Counts{ExportFailed: 3000} }, patience, poll)
	assert.Equal(t, 1, strings.Count(log.String(), "401 Unauthorized"))
	assert.Less(t, log.Len(), 1000)
}

func TestPartialSuccess(t *testing.T) {
	t.Parallel()
	for rejected, want := range map[int64]otlp.Counts{
		0:       {Exported: 1024}, // only a warning
		24:      {Exported: 1000, ExportFailed: 24},
		-1:      {ExportFailed: 1024},
		1 << 40: {ExportFailed: 1024},
	} {
		body := tracingtest.PartialSuccess(t, rejected, "over\nquota")
		collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/x-protobuf")
			_, _ = w.Write(body)
		}))
		t.Cleanup(collector.Close)
		e, log := open(t, otlp.Config{Endpoint: collector.URL})
		record(e, 1024) // a full batch leaves at once
		require.Eventually(t, func() bool {
			return e.Counts().Exported+e.Counts().ExportFailed == 1024
		}, patience, poll)
		if got := e.Counts(); rejected == 24 { // a stalled test may have split the batch
			assert.NotZero(t, got.Exported)
			assert.GreaterOrEqual(t, got.ExportFailed, want.ExportFailed)
		} else {
			assert.Equal(t, want, got, rejected)
		}
		assert.Contains(t, log.String(), "quota")
		assert.Equal(t, rejected != 0, strings.Contains(log.String(), "dropped"), log.String())
	}
}

func TestMalformedHeadersAreNotPrinted(t *testing.T) {
	c := tracingtest.Start(t)
	for _, name := range []string{"OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"} {
		for _, value := range []string{"Authorization: Bearer secret", "Authorization: secret==", "a=1,key=secret%"} {
			t.Setenv(name, value)
			_, err := otlp.Open(t.Context(), otlp.Config{Endpoint: c.HTTP})
			require.ErrorContains(t, err, name, value)
			assert.NotContains(t, err.Error(), "secret")
		}
		t.Setenv(name, " a = 1, key=Basic%20secret==")
		open(t, otlp.Config{Endpoint: c.HTTP})
	}
}

// Some collectors quote the token that they reject.
func TestCredentialsAreNotLogged(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "wrong token "+strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), http.StatusForbidden)
	}))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "tenant=4,authorization=Bearer%20secret-of-env")
	for _, headers := range []map[string]string{nil, {"Authorization": "Bearer secret-of-file"}} {
		e, log := open(t, otlp.Config{Endpoint: collector.URL, Headers: headers})
		record(e, 1024)
		require.Eventually(t, func() bool { return e.Counts().ExportFailed == 1024 }, patience, poll)
		assert.Contains(t, log.String(), "403 Forbidden (body: wrong token [redacted]")
		assert.NotContains(t, log.String(), "secret")
	}
}

func TestResourceThatIsNotUTF8(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "team=caf%E9")
	c := tracingtest.Start(t)
	e, _ := open(t, otlp.Config{Endpoint: c.HTTP})
	record(e, 1024)
	require.Eventually(t, func() bool { return e.Counts().Exported+e.Counts().ExportFailed == 1024 }, patience, poll)
	require.Zero(t, e.Counts().ExportFailed)
	assert.Equal(t, "caf\uFFFD", c.Spans()[0].Attributes["team"])
}
