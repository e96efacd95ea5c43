package route

import "net/http"

// failure is why a request has no response from a server. It is all that a client learns, so it names no worker.
type failure uint8

const (
	errInterrupted failure = iota
	errTimeout
	errUnavailable // no server has run the request, as after all that follow
	errOverloaded
	errBadRequest
	errUnknownName
	errPaused
	errAddress
)

// failures has the codes that label the metrics.
var failures = [...]struct {
	code   string
	status int
	text   string
}{
	errInterrupted: {"interrupted", http.StatusBadGateway, "the server did not answer, and may have run the request"},
	errTimeout:     {"timeout", http.StatusGatewayTimeout, "the request timed out, and the server may have run it"},
	errUnavailable: {"unavailable", http.StatusServiceUnavailable,
		"no server is available: try again, or see why with drover shard explain"},
	errOverloaded:  {"overloaded", http.StatusServiceUnavailable, "too many requests are waiting: try again later"},
	errBadRequest:  {"bad_request", http.StatusBadRequest, "the request is malformed or incomplete"},
	errUnknownName: {"unknown_name", http.StatusNotFound, "no shard has this name: check it, or put it first"},
	errPaused:      {"paused", http.StatusServiceUnavailable, "this shard is paused: resume it first"},
	errAddress:     {"address", http.StatusBadGateway, "the worker has no usable address: give it one as HOST:PORT"},
}

func (f failure) Error() string { return failures[f].text }

// refuse answers a client.
func (r *Router) refuse(w http.ResponseWriter, f failure, text string) {
	r.failures[f].Add(1)
	if f == errUnavailable || f == errOverloaded {
		w.Header().Set("Retry-After", "1")
	}
	if f == errOverloaded || r.stopping.Load() {
		w.Header().Set("Connection", "close")
	}
	http.Error(w, text, failures[f].status)
}
