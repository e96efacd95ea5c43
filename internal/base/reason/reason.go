// Package reason gives codes to the errors that another component or process acts on, so that no decision depends on
// their wording. A producer calls New or With, and a consumer calls Of. docs/internals/reasons.md has the formats.
package reason

import (
	"errors"
	"slices"
	"time"
)

// Code is the cause of an error. Its number travels between nodes, and its name over HTTP, so neither may change.
type Code uint8

// The codes.
const (
	None            Code = iota // no code was sent, as by an older release
	Other                       // none of those below
	Overloaded                  // the work could not start in time
	Deadline                    // the deadline passed while the message waited for its shard
	NoSuccessor                 // the node is stopping, and no other can take the shard
	StoreOffline                // the shard waits for the node that has its state
	DiskFull                    // an operator has to free space
	Restoring                   // the shard is sealed for a restore or a split
	OlderRelease                // the owner or the leader does not know the operation
	InternalCommand             // only the entity itself may cause the command
	UnknownEffect               // the service has no handler for the effect
	Stopping                    // the service starts no more effects
)

var names = []string{"", "other", "overloaded", "deadline", "no-successor", "store-offline", "disk-full", "restoring",
	"older-release", "internal-command", "unknown-effect", "stopping"}

// Name returns the code's name, which is empty for None. An unknown code counts as Other.
func (c Code) Name() string {
	if int(c) >= len(names) {
		return names[Other]
	}
	return names[c]
}

// Named reverses Name.
func Named(name string) Code {
	if i := slices.Index(names, name); i >= 0 {
		return Code(i)
	}
	return Other
}

// Error adds a code to an error, and keeps its text.
type Error struct {
	Err  error
	Code Code
	Wait time.Duration // with Overloaded, how long any ask of the type would wait on that node; 0 if only some would
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// New returns an error with a code and a text.
func New(c Code, text string) error { return With(c, errors.New(text)) }

// With adds a code to an error that is not nil. For None and Other, it returns the error itself.
func With(c Code, err error) error {
	if c <= Other {
		return err
	}
	return &Error{Err: err, Code: c}
}

// Of returns the outermost code in an error's chain, or else Other.
func Of(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return Other
}
