package client_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/sharding"
)

// startExampleNode serves the built-in counter without a node, which would add seconds to this package's tests.
func startExampleNode() (address string, stop func()) {
	var mu sync.Mutex
	system := durabletest.New(new(testing.T), builtin.Kinds()...)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /entities/counter/{id}", func(w http.ResponseWriter, r *http.Request) {
		format := sharding.FormatCodec
		if r.Header.Get("Content-Type") == "application/json" {
			format = sharding.FormatJSON
		}
		body, _ := io.ReadAll(r.Body) // the entity refuses a truncated message
		mu.Lock()
		defer mu.Unlock()
		reply, err := system.AskEntity(r.Context(), "counter", r.PathValue("id"), append([]byte{byte(format)}, body...))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		_, _ = w.Write(reply[1:])
	})
	server := httptest.NewServer(mux)
	return server.Listener.Addr().String(), server.Close
}
