package durable

import (
	"errors"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// refusalError is the internal form of durable.Error. The tags name its fields in stored rows too.
type refusalError struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

func (r *refusalError) Error() string { return r.Text }

// Refusal implements refuser.
func (r *refusalError) Refusal() *refusalError { return r }

// refuser is an error that stands for a refusal. Package durable wraps the errors of user code in one.
type refuser interface {
	error
	Refusal() *refusalError
}

// newRefusal returns an Error that can be stored and decoded.
func newRefusal(code, text string) *refusalError {
	return &refusalError{Code: strings.ToValidUTF8(code, "\uFFFD"), Text: strings.ToValidUTF8(text, "\uFFFD")}
}

// findRefusal returns the first refusal in an error's chain, or nil.
func findRefusal(err error) *refusalError {
	if r, ok := errors.AsType[refuser](err); ok {
		return r.Refusal()
	}
	return nil
}

// refusalOf returns the refusal to store for an error, or nil if there is none. That of another entity counts, if a
// handler passes it on. A handler's own does not if it is marked by keepChanges: callers then store only the text.
func refusalOf(err error) *refusalError {
	if e, ok := errors.AsType[*sharding.EntityError](err); ok && e.Code != "" {
		return newRefusal(e.Code, e.Text)
	}
	if r := findRefusal(err); r != nil && !isKept(err) {
		return newRefusal(r.Code, r.Text)
	}
	return nil
}

// onTheWay converts a refusal to the error that the runtime sends to callers. It returns any other error unchanged.
func onTheWay(err error) error {
	if r := findRefusal(err); r != nil {
		return &sharding.EntityError{Code: r.Code, Text: r.Text}
	}
	return err
}

type kept struct{ error }

func (k *kept) Unwrap() error { return k.error }

// keepChanges marks a handler's error, so that the handler's changes are committed in spite of it.
func keepChanges(err error) error { return &kept{err} }

// isKept reports whether keepChanges has marked an error.
func isKept(err error) bool {
	_, ok := errors.AsType[*kept](err)
	return ok
}
