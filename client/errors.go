package client

import (
	"cmp"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/sharding"
)

// outcome says what a failed attempt means for its call.
type outcome uint8

const (
	unknown     outcome = iota // it may have been handled
	answered                   // the entity has returned an error
	rejected                   // not done, and a retry would not help
	unavailable                // not done; try again
	redirected                 // not done; try elsewhere
)

// failure is how an attempt has failed. The calls of a batch may share one, so it is not changed once returned.
type failure struct {
	outcome    outcome
	err        error  // what the caller gets, unless the outcome is unknown
	hint       string // the end of err's text: advice that assumes a single attempt
	timedOut   bool
	redirect   *problem
	retryAfter time.Duration // that a gateway has asked for
	busy       bool          // a node has answered 503
	busyFor    time.Duration // that node's Retry-After, which does not bind the other nodes
	overloaded bool          // the node, or the client's queue for it, has too much work
	foreign    bool          // the rejection is not a node's
}

func (f *failure) isFinal() bool { return f.outcome == answered || f.outcome == rejected }

// isRecorded reports whether the entity has stored the failure under the key, which proves that no attempt has had
// another result. That holds only for a refusal with a code.
func (f *failure) isRecorded() bool {
	e, ok := errors.AsType[*sharding.EntityError](f.err)
	return ok && e.Code != ""
}

// callError has a text of its own, and matches one of the errors that the package comment lists.
type callError struct {
	text string
	is   error // may be nil
}

func (e *callError) Error() string { return e.text }
func (e *callError) Unwrap() error { return e.is }

var errClosed = &callError{text: "the client is closed", is: sharding.ErrUnavailable}

// notSent is the failure of a message that has not left the client.
func notSent(format string, args ...any) *failure {
	return &failure{outcome: unavailable, err: &callError{fmt.Sprintf(format, args...), sharding.ErrUnavailable}}
}

// backlogged is the failure of a message that has waited too long in the client's queue.
func (n *node) backlogged() *failure {
	if n.down.Load() {
		return notSent("not sent to %s: %v", n.host, errSilent)
	}
	err := &callError{"not sent to " + n.host + ": too many calls wait for it", sharding.ErrOverloaded}
	return &failure{outcome: unavailable, err: err, overloaded: true}
}

// tlsHint returns the next step after a failed handshake, in parentheses, or "".
func tlsHint(err error) string {
	switch {
	case errors.Is(err, http.ErrSchemeMismatch):
		return " (use http://, or set http.tls on the node)"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return " (set Config.CAFile to the CA of the node's http.tls.cert, and restart the client)"
	}
	return ""
}

// noAnswer is the failure of a message that may have reached the node.
func (n *node) noAnswer(cause error) *failure {
	return &failure{outcome: unknown, err: fmt.Errorf("no answer from %s: %w", n.host, cause)}
}

// problem is the body of an error response.
type problem = wire.Problem

const problemPrefix = "urn:drover:problem:"

// failureOf interprets an error response. A status of 0 stands for the one in the body.
func (n *node) failureOf(status int, body []byte) *failure {
	var p problem
	if json.Unmarshal(body, &p) != nil || p.Kind() == "" {
		return n.foreignFailure(status)
	}
	err := &callError{text: cmp.Or(p.Detail, p.Title)}
	f := &failure{outcome: rejected, err: err}
	if p.Hint != "" {
		f.hint = " (" + p.Hint + ")"
		err.text += f.hint
	}
	switch kind, status := p.Kind(), cmp.Or(status, p.Status); {
	case kind == "entity-error", kind == "routee-error":
		f.outcome, f.err = answered, &sharding.EntityError{Text: p.Detail, Code: p.Code}
	case kind == "bad-message", kind == "too-large":
		err.is = sharding.ErrBadMessage
	case kind == "bad-entity-id":
		err.is = sharding.ErrEntityID
	case kind == "log-replaced":
		err.is = ErrLogReplaced
	case kind == "unknown-type", kind == "unknown-router":
		err.is = sharding.ErrNoType
	case !n.isSeed && (kind == "unauthorized" || kind == "forbidden" || kind == "not-found"):
		return n.stranger(err.text)
	case kind == "unauthorized", kind == "forbidden":
		err.text = n.host + ": " + p.Detail + " (set Config.Token to the node's http.tokens.client)"
	case kind == "moved", kind == "ask":
		f.outcome, f.redirect, err.is = redirected, &p, sharding.ErrUnavailable
	case status == http.StatusServiceUnavailable && p.Overloaded:
		f.outcome, f.overloaded, err.is = unavailable, true, sharding.ErrOverloaded
	case status == http.StatusServiceUnavailable:
		f.outcome, f.busy, err.is = unavailable, true, sharding.ErrUnavailable
		n.leave()
	case status < 400 || status >= 500:
		// A node also answers 504 if the owner has failed; only the caller's clock tells that from a timeout.
		f.outcome = unknown
	}
	return f
}

func retryAfter(h http.Header) time.Duration {
	if date, err := http.ParseTime(h.Get("Retry-After")); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseUint(h.Get("Retry-After"), 10, 31) // 0 if it is malformed
	return time.Duration(seconds) * time.Second
}

// foreignFailure interprets a response that no node has written. A proxy may answer 503 after it has passed the request
// on, so that says nothing about the outcome.
func (n *node) foreignFailure(status int) *failure {
	text := fmt.Sprintf("%s answered with status %d, but not as a Drover node does: check the address and any proxy",
		n.host, status)
	if status == http.StatusTooManyRequests {
		return notSent("%s answered with status %d", n.host, status)
	}
	n.leave()
	switch {
	case status >= 300 && status < 500 && status != http.StatusRequestTimeout:
		if !n.isSeed && status != http.StatusRequestEntityTooLarge {
			return n.stranger(text)
		}
		return &failure{outcome: rejected, err: &callError{text: text}, foreign: true}
	case !n.isSeed:
		n.down.Store(true)
	}
	return &failure{outcome: unknown, err: &callError{text: text}}
}

// stranger is the failure of a request that was turned away at an advertised address. From here, that address may lead
// to another program or cluster, so only the answer of a seed is final.
func (n *node) stranger(text string) *failure {
	n.down.Store(true)
	return notSent("the advertised address %s has rejected the request: %s", n.host, text)
}
