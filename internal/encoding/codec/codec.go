// Package codec converts Go values to CBOR and back without silently losing data. It imports nothing of Drover.
//
// The format is that of fxamacker/cbor in its deterministic mode, which every release reads. That library skips what
// it cannot represent, and has no per-type hooks. So this package has its own encoder, which checks a value in the
// pass that writes it. It writes the library's bytes for every value that the library preserves, and differs only
// here:
//
//   - A value whose fields cannot be encoded is written with its text or JSON marshaler, if it has one.
//   - A non-nil pointer is never written as null, and omitempty and omitzero omit only what equals the zero value.
//   - Each time.Time chooses its own format.
//
// What a marshaler writes is decoded again and compared with the original. Decoding is left to the library, except on
// the path to a value that it cannot decode. Each type is analyzed once.
package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Mode says what a value is used for, which determines the checks and limits.
type Mode uint8

// The modes, from the most lenient to the strictest.
const (
	// Unchecked encodes a value for comparison, even if it would not read back equal.
	Unchecked Mode = iota
	// Transient is for the messages and replies of non-durable kinds. It refuses only data that would silently arrive
	// as zero, and skips unexported fields next to exported ones, as encoding/json does.
	Transient
	// Reply is for replies and effect results of durable kinds. It and the following modes refuse every value that
	// would not read back equal.
	Reply
	// Message is for commands and effect arguments. It adds the limits that nodes of every release can decode.
	Message
	// Stored is for states and events.
	Stored
)

func (m Mode) String() string {
	return [...]string{"unchecked", "transient", "reply", "message", "stored"}[m]
}

const (
	// maxDepth bounds nesting, pointers included. The library decodes 65535 levels, and envelopes need a few.
	maxDepth = 65530
	// The limits of a message. The command around it takes one of the library's default 32 levels.
	maxMessageDepth    = 31
	maxMessageElements = 131072
)

// Durable is the sharding.Codec for the messages and replies of durable kinds. Package sharding recognizes it, and
// checks that a payload fits T as it does for its default codec.
type Durable[T any] struct{}

// Encode encodes a reply.
func (Durable[T]) Encode(v T) ([]byte, error) { return Encode(nil, &v, Reply) }

// Decode decodes a message or a reply.
func (Durable[T]) Decode(b []byte) (v T, err error) {
	err = For[T]().Decode(b, &v, Reply)
	return v, err
}

// Encode returns a new slice with head followed by the encoding of *v.
func Encode[T any](head []byte, v *T, m Mode) ([]byte, error) { return For[T]().Encode(head, v, m) }

// valueError says which part of a value cannot be encoded.
type valueError struct {
	path  []string // innermost first
	text  string
	cause error
	final bool // no other encoding of an enclosing value may be tried
}

// maxPath bounds the path in an error, since a value may be nested thousands of levels deep.
const maxPath = 16

func errorf(format string, args ...any) *valueError {
	return &valueError{text: fmt.Sprintf(format, args...)}
}

// in adds the enclosing field, index or type to the path.
func (e *valueError) in(step string) *valueError {
	if len(e.path) == maxPath {
		e.path = slices.Delete(e.path, 0, 1)
		e.path[0] = "…"
	}
	e.path = append(e.path, step)
	return e
}

func (e *valueError) Error() string {
	if e.cause == errTooDeep { //nolint:errorlint // it is never wrapped
		return e.cause.Error()
	}
	path := slices.Clone(e.path)
	slices.Reverse(path)
	return strings.Join(path, "") + " " + e.text
}

func (e *valueError) Unwrap() error { return e.cause }

var errTooDeep = fmt.Errorf("the value points at itself, or is nested more than %d levels deep", maxDepth)

// nameOf is the start of a field path.
func nameOf(t reflect.Type) string {
	if t.Kind() == reflect.Struct && t.Name() == "" {
		return "struct"
	}
	return t.String()
}
