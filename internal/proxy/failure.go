package proxy

import (
	"errors"
	"net/http"
)

// failure is why a request has no response from a server. It is all that a client learns, so it names no node.
type failure uint8

const (
	errInterrupted failure = iota // the server may have the request, as after errMoved and errTimeout
	errUnavailable                // the only one after which the entry node tries again
	errConnections
	errKeys
	errBadRequest
	errNotFound
	errMoved
	errTimeout
)

// failures has the codes that travel between nodes and label the metrics.
var failures = [...]struct {
	code   string
	status int
	text   string
}{
	errInterrupted: {"interrupted", http.StatusBadGateway, "the server did not answer, and may have run the request"},
	errUnavailable: {"unavailable", http.StatusServiceUnavailable, "no server is available: try again"},
	errConnections: {"max_connections", http.StatusServiceUnavailable, "too many connections: try again later"},
	errKeys:        {"max_entities", http.StatusServiceUnavailable, "too many keys are in use: try again later"},
	errBadRequest:  {"bad_request", http.StatusBadRequest, "the request is malformed or incomplete"},
	errNotFound:    {"not_found", http.StatusNotFound, "not found"},
	errMoved:       {"moved", http.StatusBadGateway, "the key has moved, and its server may have run the request"},
	errTimeout:     {"timeout", http.StatusGatewayTimeout, "the request timed out, and the server may have run it"},
}

func (f failure) Error() string { return failures[f].text }

// failureOf returns the failure that err wraps, or errInterrupted.
func failureOf(err error) failure {
	f, _ := errors.AsType[failure](err)
	return f
}

func parseFailure(code string) failure {
	for f := range failures {
		if failures[f].code == code {
			return failure(f)
		}
	}
	return errInterrupted
}

// refuse answers a client.
func (p *Proxy) refuse(w http.ResponseWriter, f failure, text string) {
	p.failures[f].Add(1)
	if failures[f].status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	p.endKeepAlive(w)
	http.Error(w, text, failures[f].status)
}

// refusePeer answers an entry node.
func refusePeer(w http.ResponseWriter, _ *http.Request, err error) {
	f := failures[failureOf(err)]
	w.Header().Set(headerFailure, f.code)
	w.WriteHeader(f.status)
}
