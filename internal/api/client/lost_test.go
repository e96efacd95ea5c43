package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
)

// Whoever is told to start a node repeats the command, and a message without a key is then applied twice.
func TestLostReplyIsAnUnknownOutcome(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"no reply": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"half a reply": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte("{"))
		},
		"a proxy has lost it": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(handler)
			defer server.Close()
			c, err := client.New(server.URL, "")
			require.NoError(t, err)
			_, err = c.Ask(t.Context(), "counter", "a", []byte(`{"add":1}`), "", time.Minute)
			var hinted interface{ Hint() string }
			require.True(t, errors.As(err, &hinted), err)
			assert.Contains(t, hinted.Hint(), "may have been executed")
			assert.NotContains(t, hinted.Hint(), "drover run")
		})
	}
}
