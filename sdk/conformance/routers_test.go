package conformance_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A message to a router has no key, and is retried only if it was not done.
func TestClientsSendThroughRouters(t *testing.T) {
	statuses := map[string]int{"busy": 503, "routee-error": 422, "unknown-router": 404, "unknown-outcome": 504}
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var attempts atomic.Int32
		run := connect(mockNode(t, nil, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			assert.JSONEq(t, `{"page":1}`, string(body))
			assert.Empty(t, r.Header.Get("Idempotency-Key")+r.Header.Get("Drover-Command-Id"))
			kind := strings.TrimPrefix(r.URL.Path, "/routers/") // the router's name is its first answer
			first := attempts.Add(1) == 1
			switch status := statuses[kind]; {
			case first && status != 0:
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(status)
				fmt.Fprintf(w, `{"type":"urn:drover:problem:%s","status":%d,"detail":"no"}`, kind, status)
			case r.URL.Query().Get("mode") == "tell":
				w.WriteHeader(http.StatusAccepted)
			default:
				w.Write(body)
			}
		}).URL)
		for op, done := range map[string]string{"route": `{"page":1}`, "route-tell": "null"} {
			for router, want := range map[string]struct {
				result   string
				attempts int32
			}{
				"echo": {done, 1}, "busy": {done, 2}, "routee-error": {"rejected", 1},
				"unknown-router": {"rejected", 1}, "unknown-outcome": {"unknown", 1},
			} {
				assert.Equal(t, want.result, run(op, router, patient), "%s %s", op, router)
				assert.Equal(t, want.attempts, attempts.Swap(0), "%s %s", op, router)
			}
		}
	})
}
