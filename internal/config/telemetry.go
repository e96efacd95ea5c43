package config

import (
	"net/url"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// Telemetry says where traces go.
type Telemetry struct {
	Endpoint    string // empty: tracing is off
	Protocol    string
	SampleRatio float64
	Headers     Secret // in the form of OTEL_EXPORTER_OTLP_HEADERS
	EntityIDs   bool
}

const (
	protocolAuto = "auto"
	protocolGRPC = "grpc"
	protocolHTTP = "http"
)

var telemetryTable = table{
	name: "telemetry",
	doc:  "OpenTelemetry tracing. See docs/operations/tracing.md.",
	keys: []key{
		{name: "endpoint", field: func(c *Config, _ int) any { return &c.Telemetry.Endpoint },
			doc: "URL of an OTLP collector, such as http://localhost:4317. Empty turns tracing off."},
		{name: "protocol", field: func(c *Config, _ int) any { return &c.Telemetry.Protocol },
			oneOf: []string{protocolAuto, protocolGRPC, protocolHTTP},
			doc:   "OTLP transport: grpc, http, or auto, which is grpc for port 4317 and http for any other."},
		{name: "sample_ratio", field: func(c *Config, _ int) any { return &c.Telemetry.SampleRatio },
			doc: "Share of alarms, and of requests without a traceparent, that start a trace. Requests with a " +
				"traceparent follow its sampled flag. Range: 0 to 1."},
		{name: "headers", field: func(c *Config, _ int) any { return &c.Telemetry.Headers }, secret: true,
			doc: "Headers for the collector, as NAME=VALUE,NAME=VALUE with percent-encoded values. They replace " +
				"OTEL_EXPORTER_OTLP_HEADERS."},
		{name: "entity_ids", field: func(c *Config, _ int) any { return &c.Telemetry.EntityIDs },
			doc: "Adds entity IDs and request paths to spans."},
	},
}

// UsesGRPC reports whether a valid configuration exports over gRPC.
func UsesGRPC(t Telemetry) bool {
	u, err := url.Parse(t.Endpoint)
	return t.Protocol == protocolGRPC || t.Protocol == protocolAuto && err == nil && u.Port() == "4317"
}

// CollectorHeaders returns the headers by name, or nil if one is invalid.
func CollectorHeaders(t Telemetry) map[string]string {
	headers := map[string]string{}
	for _, h := range strings.FieldsFunc(t.Headers.Reveal(), func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(h, "=")
		name = strings.TrimSpace(name)
		value, err := url.PathUnescape(strings.TrimSpace(value))
		if !ok || err != nil || !isHeader(name, value) {
			return nil
		}
		headers[name] = value
	}
	return headers
}

// isHeader reports whether both HTTP and gRPC can send a header.
func isHeader(name, value string) bool {
	return nameProblem(name, 256, true) == "" &&
		!strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
}

func (k *checks) telemetry() {
	t := k.c.Telemetry
	if !(t.SampleRatio >= 0 && t.SampleRatio <= 1) { // NaN too
		k.add("telemetry.sample_ratio", "%v is out of range (want 0 to 1)", t.SampleRatio)
	}
	if CollectorHeaders(t) == nil {
		k.add("telemetry.headers", "is not a list of headers: want NAME=VALUE,NAME=VALUE, with %%2C for a comma and "+
			"%%25 for a percent sign in a value")
	}
	if t.Endpoint == "" {
		return
	}
	const path = "telemetry.endpoint"
	switch u, err := url.Parse(t.Endpoint); {
	case strings.ContainsAny(t.Endpoint, "@?#"):
		k.add(path, "has a user, password, query or fragment: remove it, and put credentials into telemetry.headers")
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		k.add(path, "%s is not a collector's URL: want http://HOST:PORT or https://HOST:PORT",
			tomldoc.QuoteText(t.Endpoint))
	case UsesGRPC(t) && strings.Trim(u.Path, "/") != "":
		k.add(path, "%s has a path, which gRPC cannot use: remove it, or set telemetry.protocol = \"http\"",
			tomldoc.QuoteText(t.Endpoint))
	}
}
