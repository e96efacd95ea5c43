package otlp

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestStandardVariables(t *testing.T) {
	assert.Equal(t, "auto", Protocol("auto"))
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
	assert.Equal(t, "grpc", Protocol("auto"))
	assert.Equal(t, "http", Protocol("http"))
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/protobuf")
	assert.Equal(t, "http", Protocol("auto"))

	for value, want := range map[string]time.Duration{"30000": 30 * time.Second, "-1": exportTimeout} {
		t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", value)
		assert.Equal(t, want, batchTimeout())
	}

	assert.Empty(t, DisabledBy())
	t.Setenv("OTEL_TRACES_EXPORTER", "none")
	assert.Equal(t, "OTEL_TRACES_EXPORTER", DisabledBy())
	t.Setenv("OTEL_SDK_DISABLED", "TRUE")
	assert.Equal(t, "OTEL_SDK_DISABLED", DisabledBy())
}
