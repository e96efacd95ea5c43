package otlp

import (
	"cmp"
	"os"
	"strconv"
	"strings"
	"time"
)

// This file reads the standard variables that the OpenTelemetry SDK for Go leaves to the program.

func variable(name string) string { return strings.ToLower(strings.TrimSpace(os.Getenv(name))) }

func exporterVariable(name string) string {
	return cmp.Or(variable("OTEL_EXPORTER_OTLP_TRACES_"+name), variable("OTEL_EXPORTER_OTLP_"+name))
}

// DisabledBy returns the variable that turns tracing off, or "".
func DisabledBy() string {
	switch {
	case variable("OTEL_SDK_DISABLED") == "true":
		return "OTEL_SDK_DISABLED"
	case variable("OTEL_TRACES_EXPORTER") == "none":
		return "OTEL_TRACES_EXPORTER"
	}
	return ""
}

// Protocol returns the configured protocol. For "auto", it returns "grpc" or "http" if the environment names one.
func Protocol(configured string) string {
	transport, _, _ := strings.Cut(exporterVariable("PROTOCOL"), "/")
	if configured == "auto" && (transport == "grpc" || transport == "http") {
		return transport
	}
	return configured
}

// batchTimeout returns the time for the export of one batch, including retries.
func batchTimeout() time.Duration {
	if ms, err := strconv.ParseUint(exporterVariable("TIMEOUT"), 10, 31); err == nil && ms > 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return exportTimeout
}
