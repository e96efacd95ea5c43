package builtin

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// Messages are posted as JSON, the answer is the service's, and any status but 2xx is an error.
func TestPost(t *testing.T) {
	hang := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			w.WriteHeader(http.StatusTeapot)
			return
		}
		switch string(body) {
		case `"none"`:
			w.WriteHeader(http.StatusNoContent)
		case `"no"`:
			http.Error(w, "out of paper", http.StatusInsufficientStorage)
		case `"moved"`:
			http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
		case `"text"`:
			io.WriteString(w, "hello")
		case `"large"`:
			io.WriteString(w, `"`+strings.Repeat("x", protocol.MaxPayload)+`"`)
		case `"hang"`:
			<-hang
		default:
			w.Write(body)
		}
	}))
	defer server.Close()
	defer close(hang)
	f, end := Post("a", server.URL, 1)
	defer end()
	for message, want := range map[string]string{`{"a":1}`: `{"a":1}`, `"none"`: "null"} {
		reply, err := f(t.Context(), []byte("\x01"+message))
		require.NoError(t, err)
		assert.Equal(t, "\x01"+want, string(reply))
	}
	for message, says := range map[string]string{`"no"`: "says 507 Insufficient Storage: out of paper",
		`"moved"`: "says 307 Temporary Redirect: without a reason", `"text"`: "its reply is not JSON",
		`"large"`: "has more than"} {
		_, err := f(t.Context(), []byte("\x01"+message))
		assert.ErrorContains(t, err, says)
	}
	for _, payload := range []string{"", "\x00\xa0"} {
		_, err := f(t.Context(), []byte(payload))
		assert.ErrorIs(t, err, sharding.ErrBadMessage)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := f(ctx, []byte("\x01\"hang\""))
	assert.ErrorIs(t, err, context.Canceled)
	assert.NotErrorIs(t, err, router.ErrBusy)
	f, end = Post("a", "http://127.0.0.1:1/x", 1)
	defer end()
	_, err = f(t.Context(), []byte("\x01{}"))
	assert.ErrorIs(t, err, router.ErrBusy, "nobody has got it")
	assert.ErrorContains(t, err, "the service of node a at http://127.0.0.1:1/x cannot be reached: dial tcp")
}
