package conformance_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// patient is the timeout of a call that must not time out.
const patient = 30 * time.Second

// mockNode answers commands with handle, and every GET with the map that shardMap returns, or with 404 if that is nil.
func mockNode(t *testing.T, shardMap func() string, handle http.HandlerFunc) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPost:
			handle(w, r)
		case shardMap != nil:
			fmt.Fprint(w, shardMap())
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func TestClientsRepeatAnEscapedPath(t *testing.T) {
	eachClient(t, func(t *testing.T, connect connectFunc) {
		add := connect(mockNode(t, nil, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "%q", r.Header.Get("Drover-Path"))
		}).URL)
		for id, escaped := range map[string]string{"../a": "..%2Fa", "..": "%2E%2E", "%61": "%2561", "a;b": "a%3Bb"} {
			assert.Equal(t, strconv.Quote("/entities/counter/"+escaped), add(id, patient))
		}
	})
}
