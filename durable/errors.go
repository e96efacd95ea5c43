package durable

import (
	"errors"

	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/sharding"
)

// Error is a refusal: the entity has understood the command and will not do it. It has the same code on every node, so
// errors.Is finds it there. A refusal is an answer: a retry under the same key gets it again. Any other error is a
// failure that may pass, and the same key runs again.
type Error struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

// Error gives the text.
func (e *Error) Error() string { return e.Text }

// Is says that two refusals have the same code.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && e != nil && t != nil && t.Code == e.Code
}

// Keep answers with an error, and keeps what the turn has changed all the same: the third wrong PIN counts.
func Keep(err error) error {
	if checked(err) == nil {
		return nil
	}
	return wire.KeepChanges(err)
}

// checked takes an error of the program's code. A nil *Error, as from a function that returns that type, is no error.
// If the Error method of another one panics, it does so here, where the panic is recovered.
func checked(err error) error {
	if e, ok := err.(*Error); err == nil || ok && e == nil { //nolint:errorlint // only the value itself can be nil
		return nil
	}
	_ = err.Error()
	return err
}

func init() {
	wire.PublicError = func(r *wire.Refusal) error { return (*Error)(r) }
	wire.FindRefusal = func(err error) *wire.Refusal {
		e, _ := errors.AsType[*Error](err) // a wire.Refusal unwraps to one
		return (*wire.Refusal)(e)
	}
}

// refusalIn gives the refusal that an entity on another node has answered with, or the error as it is.
func refusalIn(err error) error {
	if e, ok := errors.AsType[*sharding.EntityError](err); ok && e.Code != "" {
		return &Error{Code: e.Code, Text: e.Text}
	}
	if wire.IsKept(err) { // in durabletest; it must not keep the caller's changes
		return &sharding.EntityError{Text: err.Error()}
	}
	return err
}
