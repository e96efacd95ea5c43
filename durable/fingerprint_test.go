package durable

import (
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
)

// JSON is identified by its value, and any other payload by its bytes.
func TestFingerprint(t *testing.T) {
	first := fingerprint([]byte("\x01" + `{"put":{"a":1,"b":2}}`))
	require.Equal(t, first, fingerprint([]byte("\x01"+`{"put": {"b":2, "a":1}}`)))
	require.NotEqual(t, first, fingerprint([]byte("\x01"+`{"put":{"a":2,"b":1}}`)))
	for _, payload := range [][]byte{nil, command("add", []byte{1})} {
		require.Equal(t, xxhash.Sum64(payload), fingerprint(payload))
	}
}
