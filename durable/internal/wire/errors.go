package wire

import (
	"errors"
	"fmt"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Refusal is the internal form of durable.Error. The tags name its fields in stored rows too.
type Refusal struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

func (r *Refusal) Error() string { return r.Text }

// Unwrap lets errors.Is and errors.As find a durable.Error in what an entity reports.
func (r *Refusal) Unwrap() error { return PublicError(r) }

// This package cannot import durable.Error, so package durable replaces these two functions when it is initialized.
var (
	// PublicError converts a refusal to a *durable.Error.
	PublicError = func(*Refusal) error { return nil }
	// FindRefusal returns the first refusal or *durable.Error in an error's chain, or nil.
	FindRefusal = func(err error) *Refusal {
		r, _ := errors.AsType[*Refusal](err)
		return r
	}
)

// NewRefusal returns a refusal in valid UTF-8, which can be stored and decoded.
func NewRefusal(code, text string) *Refusal {
	return &Refusal{Code: strings.ToValidUTF8(code, "\uFFFD"), Text: strings.ToValidUTF8(text, "\uFFFD")}
}

// RefusalOf returns the refusal to store for an error, or nil if there is none. That of another entity counts, if a
// handler passes it on. One that KeepChanges has marked needs a code, or it counts as a plain error.
func RefusalOf(err error) *Refusal {
	if e, ok := errors.AsType[*sharding.EntityError](err); ok && e.Code != "" {
		return NewRefusal(e.Code, e.Text)
	}
	if r := FindRefusal(err); r != nil && (r.Code != "" || !IsKept(err)) {
		return NewRefusal(r.Code, r.Text)
	}
	return nil
}

// ToEntityError converts a refusal to the error that the runtime sends to callers. It returns any other error
// unchanged.
func ToEntityError(err error) error {
	if r := FindRefusal(err); r != nil {
		return &sharding.EntityError{Code: r.Code, Text: r.Text}
	}
	return err
}

type keptError struct{ error }

func (k *keptError) Unwrap() error { return k.error }

// KeepChanges marks a handler's error, so that the handler's changes are committed in spite of it.
func KeepChanges(err error) error { return &keptError{err} }

// IsKept reports whether KeepChanges has marked an error.
func IsKept(err error) bool {
	_, ok := errors.AsType[*keptError](err)
	return ok
}

// BadResult returns the refusal that answers an effect which has succeeded, but whose result cannot be stored.
func BadResult(cause error) *Refusal {
	r := contract.BadResult(cause)
	return NewRefusal(r.Code, r.Text)
}

// EndSpan completes a span that may be nil. Of a refusal it records only the code.
func EndSpan(span keeper.Span, err error) {
	if span == nil {
		return
	}
	if refusal := RefusalOf(err); refusal != nil {
		err = &sharding.EntityError{Code: refusal.Code}
	}
	span.End(err)
}

// UnavailableError is the failure of a turn that has changed nothing, because its service or its collections could not
// be reached.
type UnavailableError struct{ Cause error }

func (u *UnavailableError) Error() string { return u.Cause.Error() }

func (u *UnavailableError) Unwrap() error {
	return reason.With(reason.Of(u.Cause), sharding.ErrUnavailable)
}

// Preview returns the beginning of a payload as text, for an operator.
func Preview(payload []byte) string {
	if len(payload) == 0 {
		return ""
	}
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		return Truncate(string(payload[1:]), previewBytes)
	}
	return Diagnose(payload[1:], previewBytes)
}

// Diagnose shows the beginning of a CBOR value.
func Diagnose(b []byte, limit int) string {
	text, err := cbor.Diagnose(b)
	if err != nil {
		text += " (" + err.Error() + ")"
	}
	return Truncate(text, limit)
}

const previewBytes = 200

// MaxErrorText is the length in bytes at which a stored error is cut.
const MaxErrorText = 1024

// ErrorText describes a failure for an operator.
func ErrorText(err error) string {
	if p, ok := errors.AsType[*PanicError](err); ok {
		return Truncate("panic: "+p.Value, MaxErrorText)
	}
	return Truncate(err.Error(), MaxErrorText)
}

// Truncate returns valid UTF-8 of about limit bytes at most.
func Truncate(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit] + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// PanicError does not show the panic's value to callers. The log and the operator's report have it.
type PanicError struct{ Value string }

func (*PanicError) Error() string { return "the entity panicked; its state is unchanged" }

// TooLarge returns the refusal for an exceeded limit.
func TooLarge(format string, args ...any) *Refusal {
	return &Refusal{Code: "too-large", Text: fmt.Sprintf(format, args...)}
}
